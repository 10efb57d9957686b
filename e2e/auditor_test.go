package e2e

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// auditCluster is a cluster with permissions, and the files of an auditor.
type auditCluster struct {
	*kafka.Cluster
	dir string
	key ed25519.PrivateKey
}

// signingKeys writes audit.key and audit.pub.
func signingKeys(t testing.TB, dir string) ed25519.PrivateKey {
	public, key, err := ed25519.GenerateKey(nil)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	der, err3 := x509.MarshalPKIXPublicKey(public)
	noError(t, err, err2, err3,
		os.WriteFile(filepath.Join(dir, "audit.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600),
		os.WriteFile(filepath.Join(dir, "audit.pub"), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600))
	return key
}

func (r *auditCluster) file(t *testing.T, name, text string) string {
	path := filepath.Join(r.dir, name)
	noError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// login returns the flag for a user's configuration.
func (r *auditCluster) login(t *testing.T, user string) string {
	return "--config=" + r.file(t, user+".yaml", fmt.Sprintf(
		"audit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: [%q], sasl: {mechanism: SCRAM-SHA-256, username: %s, password_file: %s}}}]}\n",
		r.Bootstrap(), user, r.file(t, user, kafka.Password(user))))
}

func (r *auditCluster) from(topic string) string {
	return "--from=kafka://" + r.Bootstrap() + "/" + topic
}

// verify checks the status, and that the output has a text. It returns the last line.
func (r *auditCluster) verify(t *testing.T, status int, text string, args ...string) string {
	t.Helper()
	out, said, state := fleetCommand(t, append([]string{"audit", "verify", "--key", filepath.Join(r.dir, "audit.pub")}, args...)...)
	if state.ExitCode() != status || !strings.Contains(out, text) {
		t.Errorf("%q: %v, want %d and %q:\n%s%s", args, state, status, text, out, said)
	}
	last := out[strings.LastIndexByte(strings.TrimSpace(out), '\n')+1:]
	t.Log(strings.TrimSpace(last))
	return last
}

// A reader exports a past period while three proxies run, and the copy verifies. A removed event and a removed proxy
// are found. Expiry is no loss, and hides none. E2E_AUDITOR_SECONDS sets the period.
func TestAuditor(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka for a reader of the log")
	testenv.Needs(t, "Kafka")
	t.Parallel()
	c, err := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Users: "app,writer,reader,half,operator", Patience: 15 * time.Second})
	noError(t, err)
	defer c.Close()
	noError(t, c.Nodes[0].Reconfigure(t.Context(), "log.retention.check.interval.ms=200"))
	prefixed := func(user string, ops ...kadm.ACLOperation) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(kadm.ACLPatternPrefixed).Operations(ops...)
	}
	noError(t, c.Allow(t.Context(),
		prefixed("app", kadm.OpRead).Topics("orders").Groups("billing"),
		prefixed("writer", kadm.OpWrite, kadm.OpCreate).Topics("audit"),
		prefixed("reader", kadm.OpRead).Topics("audit"),
		prefixed("operator", kadm.OpAll).Topics("audit"),
		prefixed("half", kadm.OpDescribe).Topics("audit"),
		prefixed("half", kadm.OpRead).Topics("audit-expiring").ResourcePatternType(kadm.ACLPatternLiteral)))
	r := &auditCluster{Cluster: c, dir: dir(t)}
	r.key = signingKeys(t, r.dir)
	t.Run("export", r.testExport)
	t.Run("retention", r.testRetention)
}

// testExport follows docs/fleet.md, while three proxies run.
func (r *auditCluster) testExport(t *testing.T) {
	length := time.Duration(number(t, "E2E_AUDITOR_SECONDS", 2)) * time.Second
	_, err := r.CreateTopic(t.Context(), "orders", 3)
	noError(t, err, r.ShareGroup(t.Context(), "billing", nil))
	var members []*client.Client
	for i := range 3 {
		pod := proxy(t, r.Cluster, gateway.Options{Args: []string{r.login(t, "writer"), "--audit", "kafka:audit"}, Env: []string{
			"ACKPROXY_AUDIT_DIGEST_KEY_FILE=" + filepath.Join(r.dir, "audit.key"), "ACKPROXY_AUDIT_DIGEST_EVERY=" + (length / 4).String(),
		}})
		members = append(members, start(t, client.Spec{
			Kind: client.Kgo, Bootstrap: pod.Bootstrap(), Topic: "orders", Group: "billing", ID: fmt.Sprint("member-", i), Mode: client.Explicit, Work: time.Millisecond,
			Security: client.Security{Mechanism: "SCRAM-SHA-256", User: "app", Password: kafka.Password("app")},
		}))
	}
	// work returns when each member has settled records, and at least the time has passed.
	work := func(d time.Duration) {
		begun := time.Now()
		waiting := map[*client.Client]int{}
		for _, m := range members {
			waiting[m] = m.Settled()
		}
		testkit.Within(t, d+3*time.Minute, "all members to settle records", func() bool {
			noError(t, r.Produce(t.Context(), "orders", 3, 10))
			return time.Since(begun) > d && !slices.ContainsFunc(members, func(m *client.Client) bool { return m.Settled() == waiting[m] })
		})
	}
	work(length / 2)
	since := time.Now().Truncate(time.Millisecond)
	work(length)
	before := time.Now().Truncate(time.Millisecond)
	work(length / 2)
	period := []string{"--since", since.Format(time.RFC3339Nano), "--until", before.Format(time.RFC3339Nano)}
	topic := append([]string{r.from("audit"), r.login(t, "reader")}, period...)

	// The last digests of the period are still on their way.
	var export, file string
	testkit.Within(t, 2*time.Minute, "a verified export", func() bool {
		out, _, _ := fleetCommand(t, append([]string{"audit", "export"}, topic...)...)
		export = out
		file = r.file(t, "export.jsonl", export)
		out, _, _ = fleetCommand(t, append([]string{"audit", "verify", "--strict", "-o=json", file}, period...)...)
		var result struct {
			OK   bool
			Runs []struct{}
		}
		noError(t, json.Unmarshal([]byte(out), &result))
		return result.OK && len(result.Runs) == 3 && !strings.Contains(out, `"open":true`) && !strings.Contains(export, `"absent"`)
	})
	r.verify(t, 0, "ok: ", file, "--strict")
	r.verify(t, 0, "ok: ", append(period, file, "--strict")...)

	lines := slices.Collect(strings.Lines(export))
	stored := topicLines(t, r.Cluster, "audit")
	streams := map[string]bool{}
	acks, lastAck := 0, 0
	for i, line := range lines {
		e, err := event.Parse([]byte(line))
		if noError(t, err); !slices.Contains(stored, strings.TrimSuffix(line, "\n")) {
			t.Fatalf("the topic lacks %s", line)
		}
		streams[e.Stream.ID] = true
		if e.Type == event.TypeAck {
			acks++
			if e.At().Before(before) {
				lastAck = i
			}
		}
	}
	ack, err := event.Parse([]byte(lines[lastAck]))
	if noError(t, err); len(streams) != 3 || len(lines) >= len(stored) {
		t.Errorf("%d streams, %d of %d lines", len(streams), len(lines), len(stored))
	}
	record := fmt.Sprintf("orders/%d/%d", ack.Target.Partition, ack.Ack.Asked[0].First)
	if out, said, _ := fleetCommand(t, "explain", record, file, "-o=json"); !strings.Contains(out, `"state":"accepted"`) {
		t.Errorf("explain %s: %s%s", record, out, said)
	}
	r.checkSQL(t, acks)

	r.verify(t, 1, fmt.Sprintf("line %d of %s is missing", ack.Stream.Seq, ack.Stream.ID),
		r.file(t, "edited.jsonl", strings.Join(slices.Delete(lines, lastAck, lastAck+1), "")), "--strict")
	r.copyTopics(t, "audit", "audit-whole", "")
	r.verify(t, 0, "lines from", append(period, r.from("audit-whole"), r.login(t, "reader"))...)
	r.copyTopics(t, "audit", "audit-copy", ack.Stream.ID)
	r.verify(t, 1, "all lines of "+ack.Stream.ID+" are missing", append(period, r.from("audit-copy"), r.login(t, "reader"))...)
}

// checkSQL reads the export with the views of docs/queries.md.
func (r *auditCluster) checkSQL(t *testing.T, acks int) {
	duckdb, err := client.DuckDB(t.Context())
	views, err2 := os.ReadFile(duckDBViews)
	noError(t, err, err2)
	init := r.file(t, "audit.sql", strings.ReplaceAll(string(views), "audit.jsonl*", filepath.Join(r.dir, "export.jsonl")))
	out, err := exec.CommandContext(t.Context(), duckdb, "-init", init, "-csv", "-noheader", "-c", "SELECT count(*) FROM log WHERE type = 'share.ack'").Output()
	if noError(t, err); strings.TrimSpace(string(out)) != fmt.Sprint(acks) {
		t.Errorf("SQL counts %s acknowledgements, want %d", out, acks)
	}
}

// copyTopics copies a log and its index as a mirror does, without the lines of one stream.
func (r *auditCluster) copyTopics(t *testing.T, from, to, leftOut string) {
	ctx := within(t, 2*time.Minute)
	for _, suffix := range []string{audittopic.IndexSuffix, ""} {
		ends, err := r.Admin().ListEndOffsets(ctx, from+suffix)
		noError(t, err, ends.Error())
		_, err = r.CreateTopic(ctx, to+suffix, int32(len(ends[from+suffix])))
		copier, err2 := r.NewClient(kgo.ConsumeTopics(from+suffix), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		noError(t, err, err2)
		defer copier.Close()
		left := int64(0)
		ends.Each(func(o kadm.ListedOffset) { left += o.Offset })
		var copies []*kgo.Record
		for left > 0 {
			for _, record := range copier.PollFetches(ctx).Records() {
				if record.Offset >= ends[from+suffix][record.Partition].Offset {
					continue
				}
				left--
				if suffix != "" || leftOut == "" || !strings.Contains(string(record.Value), leftOut) {
					copies = append(copies, &kgo.Record{Topic: to + suffix, Partition: record.Partition, Key: record.Key, Value: record.Value, Timestamp: record.Timestamp})
				}
			}
			noError(t, ctx.Err())
		}
		noError(t, copier.ProduceSync(ctx, copies...).FirstErr())
	}
}

// testRetention lets the broker expire one partition to empty, and then raises the retention.
func (r *auditCluster) testRetention(t *testing.T) {
	const topic = "audit-expiring"
	run := &logtest.Run{Proxy: logtest.Proxy{Name: "pod", Group: "billing", Topic: "orders"}, Key: r.key}
	producer := audittopic.Producer{
		Topics: audittopic.Topics{Name: topic, Retention: 2 * time.Second}, Stream: run.Stream(), OnError: func(err error) { t.Log(err) },
		Options: []kgo.Opt{kgo.SeedBrokers(r.Bootstrap()), kgo.SASL(scram.Auth{User: "writer", Pass: kafka.Password("writer")}.AsSha256Mechanism())},
	}
	defer producer.Close()
	send := func(write func()) {
		run.Now = time.Now()
		write()
		noError(t, producer.Send(within(t, 2*time.Minute), run.Lines))
		run.Lines = nil
	}
	send(func() {
		run.Start("kafka:"+topic, nil)
		run.Control("reload", "")
		run.Work(5)
	})
	testkit.Within(t, time.Minute, "a partition to expire", func() bool {
		send(run.Digest) // this keeps the partition of the control lines, with the start of the run
		starts, err := r.Admin().ListStartOffsets(t.Context(), topic)
		emptied := false
		starts.Each(func(o kadm.ListedOffset) { emptied = emptied || o.Offset == 10 })
		return err == nil && emptied
	})
	_, err := r.Admin().AlterTopicConfigs(t.Context(), []kadm.AlterConfig{{Name: "retention.ms", Value: new("604800000")}}, topic)
	noError(t, err)
	testkit.Within(t, time.Minute, "the new retention", func() bool {
		configs, err := r.Admin().DescribeTopicConfigs(t.Context(), topic)
		return err == nil && slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" && c.MaybeValue() == "604800000" })
	})
	run.Partition++
	send(func() {
		run.Work(1)
		run.Digest()
	})
	users := []string{"reader", "operator", "half"} // the last one may not read the index
	for _, user := range users {
		r.verify(t, 0, "have expired", r.from(topic), r.login(t, user))
	}
	send(func() {
		run.Lose("kafka:"+topic, 311)
		run.Stop()
	})
	for _, user := range users {
		if last := r.verify(t, 1, "failed", r.from(topic), r.login(t, user)); !strings.Contains(last, "the sink lost 622 events") {
			t.Errorf("%s: %s", user, last)
		}
	}
}
