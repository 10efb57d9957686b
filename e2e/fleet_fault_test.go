package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestFleetKills: the members accept everything, and in the end the broker has settled everything. So it has applied
// the Accept of each record's last delivery, and that must have a line.
func TestFleetKills(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	pod := proxy(t, c, gateway.Options{Args: []string{"--audit", "kafka:" + t.Name() + ".audit"}})
	stop, kills := steadyTraffic(t, c, 1), number(t, "E2E_FLEET_KILLS", 3)
	var members []*client.Client
	for _, kind := range client.Kinds {
		g := group(t, c, string(kind), map[string]string{"share.delivery.count.limit": "10"})
		members = append(members, start(t, client.Spec{Kind: kind, Bootstrap: pod.Bootstrap(), Topic: t.Name(), Group: g, ID: string(kind), Mode: client.Explicit, Work: time.Millisecond}))
	}
	for r := rand.New(rand.NewPCG(1, 1)); kills > 0; kills-- {
		awaitProgress(t, 1, members...)
		awaitProgress(t, 1+r.IntN(40), members...)
		noError(t, pod.Kill(), pod.Restart(t.Context()))
	}
	stop()
	for _, m := range members {
		awaitSettled(t, c, m.Group)
		noError(t, m.Stop())
	}
	awaitSent(t, pod)
	noError(t, pod.Stop())
	file, err := os.ReadFile(pod.Audit)
	noError(t, err)
	for name, lines := range map[string][]string{"file": strings.Split(string(file), "\n"), "topic": topicLines(t, c, t.Name()+".audit")} {
		logged, applied, missing, recovered := loggedAccepts(lines), 0, 0, 0
		for _, m := range members {
			for offset, e := range lastAcks(m) {
				applied++
				if direct, ok := logged[loggedAccept{m.Group, offset, e.DeliveryCount}]; !ok {
					missing++
				} else if !direct {
					recovered++
				}
			}
		}
		if t.Logf("%s: applied=%d without_a_line=%d only_from_intents=%d", name, applied, missing, recovered); missing > 0 || applied == 0 {
			t.Fail()
		}
		t.Logf("%s: recovered lines by verdict: %v", name, recoveredVerdicts(lines))
	}
	for _, log := range []string{pod.Audit, "--from=kafka://" + c.Bootstrap() + "/" + t.Name() + ".audit"} {
		out, said, state := fleetCommand(t, "audit", "verify", log)
		if t.Log(out[strings.LastIndex(strings.TrimSpace(out), "\n")+1:]); !state.Success() {
			t.Error(out, said)
		}
	}
}

// recoveredVerdicts counts the share.ack lines that a later run has written.
func recoveredVerdicts(lines []string) map[string]int {
	counts := map[string]int{}
	for _, line := range lines {
		e, err := event.Parse([]byte(line))
		if err == nil && e.RecoveredFrom != "" && e.Type == "share.ack" {
			counts[e.Verdict.State]++
		}
	}
	return counts
}

type loggedAccept struct {
	group  string
	offset int64
	count  int
}

// loggedAccepts returns the Accepts that may be applied. The value is false if only a recovered intent has it.
func loggedAccepts(lines []string) map[loggedAccept]bool {
	all := map[loggedAccept]bool{}
	for _, line := range lines {
		e, err := event.Parse([]byte(line))
		if err != nil || !e.Verdict.MayBeApplied() {
			continue
		}
		for _, a := range e.Ack.Asked {
			for offset := a.First; offset <= a.Last && a.Type == "accept"; offset++ {
				at := slices.IndexFunc(e.Ack.Delivery, func(d event.Delivery) bool { return d.First <= offset && offset <= d.Last })
				for count := 1; count <= 10; count++ { // a line shows at most four deliveries
					if at >= 0 && e.Ack.Delivery[at].Count == count || at < 0 && (e.Ack.DeliveryOmitted > 0 || e.Verdict.State == "accepted") {
						key := loggedAccept{e.Target.Group, int64(offset), count}
						all[key] = all[key] || e.RecoveredFrom == ""
					}
				}
			}
		}
	}
	return all
}

// topicLines reads a topic with an ordinary consumer.
func topicLines(t *testing.T, c *kafka.Cluster, topic string) (lines []string) {
	ctx, total := within(t, 2*time.Minute), 0
	ends, err := c.Admin().ListEndOffsets(ctx, topic)
	consumer, err2 := c.NewClient(kgo.ConsumeTopics(topic))
	noError(t, err, err2, ends.Error())
	defer consumer.Close()
	ends.Each(func(o kadm.ListedOffset) { total += int(o.Offset) })
	for len(lines) < total {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { lines = append(lines, string(r.Value)) })
		noError(t, ctx.Err())
	}
	return lines
}

// TestFleetOutage: the audit topic is on a second cluster, with logins and permissions, which is killed for a while.
func TestFleetOutage(t *testing.T) {
	testenv.BeforeRelease(t, "a second cluster for the audit") // policy/audit has outages of the embedded broker
	c := sharedCluster(t, oneBroker)
	outage, err := time.ParseDuration(cmp.Or(os.Getenv("E2E_FLEET_OUTAGE"), "1s"))
	second, err2 := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Users: "writer,reader", Patience: 15 * time.Second})
	noError(t, err, err2)
	defer second.Close()
	d := dir(t)
	config := func(user string) string {
		file := filepath.Join(d, user)
		noError(t, os.WriteFile(file, []byte(kafka.Password(user)), 0o600), os.WriteFile(file+".yaml", fmt.Appendf(nil,
			"upstream: {bootstrap: [%q]}\naudit: {sinks: [{type: kafka, topic: audit, flush_timeout: 20s, cluster: {bootstrap: [%q], sasl: {mechanism: SCRAM-SHA-256, username: %s, password_file: %s}}}]}\n",
			c.Bootstrap(), second.Bootstrap(), user, file), 0o600))
		return "--config=" + file + ".yaml"
	}
	says := func(status int, text string, args ...string) {
		t.Helper()
		if out, said, state := fleetCommand(t, args...); state.ExitCode() != status || !strings.Contains(out+said, text) {
			t.Errorf("%q: %v, without %q:\n%s%s", args, state, text, out, said)
		}
	}
	allow := func(user string, op kadm.ACLOperation) {
		noError(t, second.Allow(t.Context(), kadm.NewACLs().Allow("User:"+user).AllowHosts().ResourcePatternType(kadm.ACLPatternPrefixed).Operations(op).Topics("audit")))
	}
	says(1, "lacks the permission Write", "validate", "--online", config("writer"))
	allow("writer", kadm.OpWrite)
	says(1, "lacks the permission Create on the topic audit.index", "validate", "--online", config("writer"))
	allow("writer", kadm.OpCreate)
	allow("reader", kadm.OpRead)
	says(0, "will be created", "validate", "--online", config("writer"))

	pod := proxy(t, c, gateway.Options{Args: []string{config("writer"), "--audit", "kafka:audit"}})
	stop := steadyTraffic(t, c, 30) // so each record has two lines of its own, even if a slow member fetches many at once
	member := func(id string, pod *gateway.Gateway) *client.Client {
		return start(t, client.Spec{Kind: client.Kgo, Bootstrap: pod.Bootstrap(), Topic: t.Name(), Group: group(t, c, id, nil), ID: id, Mode: client.ExplicitSync, Work: time.Millisecond})
	}
	m, control := member("dead-sink", pod), member("no-kafka-sink", proxy(t, c, gateway.Options{}))
	awaitProgress(t, 100, m, control)
	noError(t, second.Nodes[0].Kill())
	measurePace(t, pod, outage, m, control)
	awaitProgress(t, 10, m)
	stop()
	noError(t, m.Stop(), control.Stop(), second.Nodes[0].Restart(t.Context()))
	awaitSent(t, pod)
	noError(t, pod.Stop())
	file, err := os.ReadFile(pod.Audit)
	want, got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(string(file)), "\n")), slices.Compact(slices.Sorted(slices.Values(topicLines(t, second, "audit"))))
	if t.Logf("lines: %d in the file, %d in the topic", len(want), len(got)); err != nil || !slices.Equal(want, got) {
		t.Error("the topic differs from the file", err)
	}
	from := "--from=kafka://" + second.Bootstrap() + "/audit"
	says(0, "ok:", "audit", "verify", "--strict", from, config("reader"))
	says(0, `"state":"accepted"`, "explain", t.Name()+"/0/0", "-o=json", "--from=kafka:audit", config("reader"))
	says(1, "lacks the permission Read", "explain", t.Name()+"/0/5", from, config("writer"))
	says(1, "lacks the permission Write", "validate", "--online", config("reader"))
}

// measurePace logs how members fare during the same time. It asserts nothing, because the machine may be busy.
func measurePace(t *testing.T, pod *gateway.Gateway, d time.Duration, members ...*client.Client) {
	before, err := gateway.Sums(t.Context(), pod.Admin)
	begun := time.Now()
	noError(t, err, kafka.Sleep(t.Context(), d))
	after, err := gateway.Sums(t.Context(), pod.Admin)
	noError(t, err)
	t.Logf("%.0f lines/s, backlog %.1f MB", (after["ackproxy_audit_head_seq"]-before["ackproxy_audit_head_seq"])/d.Seconds(), after["ackproxy_audit_backlog_bytes"]/1e6)
	for _, m := range members {
		waits, asked, records := []time.Duration{0}, time.Time{}, 0
		for _, e := range m.Events() {
			if e.Event == "ack" && e.At.After(begun) {
				asked, records = e.At, records+1
			} else if e.Event == "result" && records > 0 {
				waits = append(waits, e.At.Sub(asked))
			}
		}
		slices.Sort(waits)
		t.Logf("%s: %d records, acknowledgement p50 %v p99 %v", m.ID, records, waits[len(waits)/2], waits[len(waits)*99/100])
	}
}

func awaitSent(t *testing.T, pod *gateway.Gateway) {
	testkit.Within(t, 2*time.Minute, "an empty backlog", func() bool {
		sums, err := gateway.Sums(t.Context(), pod.Admin)
		return err == nil && sums["ackproxy_audit_backlog_bytes"] == 0
	})
}
