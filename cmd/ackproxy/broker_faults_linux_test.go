package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// queue is a cluster with the topic orders, for tests of whole commands while a broker fails.
type queue struct {
	*testing.T
	*kfake.Cluster
	bootstrap string
	state     string
}

func newQueue(t *testing.T, options ...kfake.Opt) *queue {
	t.Parallel()
	cluster := testkit.Broker(t, append(options, kfake.SeedTopics(1, "orders"))...)
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	return &queue{t, cluster, cluster.ListenAddrs()[0], t.TempDir()}
}

func (q *queue) check(err error) {
	q.Helper()
	if err != nil {
		q.Fatal(err)
	}
}

func (q *queue) proxy(config string) *clitest.Instance {
	p := clitest.Start(q.T, "-c", clitest.ConfigFile(q.T, config), "--upstream", q.bootstrap, "--state", q.state)
	go io.Copy(io.Discard, p.Out)
	return p
}

func (q *queue) stop(p *clitest.Instance) {
	q.Helper()
	p.Signal(syscall.SIGTERM)
	if status := p.Wait(); status != 0 {
		q.Fatal("the proxy ends with the status ", status)
	}
}

// acknowledge produces a record, and marks it. The acknowledgement is still on its way then.
func (q *queue) acknowledge(p *clitest.Instance, status kgo.AckStatus) *kgo.Client {
	q.Helper()
	ctx, cancel := context.WithTimeout(q.Context(), testkit.Patience)
	defer cancel()

	member, err := kgo.NewClient(kgo.WithContext(q.Context()), kgo.SeedBrokers(p.Address), kgo.ConsumeTopics("orders"),
		kgo.ShareGroup("billing"),
		kgo.FetchMaxWait(50*time.Millisecond))
	q.check(err)
	q.Cleanup(member.Close)
	q.check(member.ProduceSync(ctx, &kgo.Record{Topic: "orders", Key: []byte("a"), Value: []byte("order")}).FirstErr())

	for member.PollFetches(ctx).NumRecords() == 0 {
		q.check(ctx.Err())
	}

	member.MarkAcks(status)
	return member
}

func (q *queue) settle(p *clitest.Instance, status kgo.AckStatus) {
	q.Helper()
	member := q.acknowledge(p, status)
	q.check(member.FlushAcks(q.Context()))
	member.Close()
}

// expect runs a command, and returns its standard output. Each text must be in one of its streams.
func (q *queue) expect(command string, status int, texts ...string) string {
	q.Helper()
	var out, errs strings.Builder
	cmd := clitest.Command(q.T, strings.Fields(command)...)
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.Run()

	all := strings.Join(strings.Fields(out.String()+errs.String()), " ")
	if cmd.ProcessState.ExitCode() != status || slices.ContainsFunc(texts, func(text string) bool {
		return !strings.Contains(all, text)
	}) {
		q.Errorf("%s: %v, want the status %d and %q:\n%s%s", command, cmd.ProcessState, status, texts, &out, &errs)
	}
	return out.String()
}

func TestCommandsNeedOneBootstrapAddress(t *testing.T) {
	q := newQueue(t)
	silent, frozen := testkit.DeadAddresses(t)
	q.bootstrap = strings.Join([]string{silent, frozen, q.bootstrap}, ",")
	p := q.proxy("audit: {sinks: [{type: kafka, topic: audit, flush_timeout: 1m}]}")
	q.settle(p, kgo.AckAccept)
	q.stop(p)
	q.expect("report --from kafka://"+q.bootstrap+"/audit", 0, "1 accepted", "The lag is 0")
	config := clitest.ConfigFile(t, "upstream: {bootstrap: ["+q.bootstrap+"]}")
	q.expect("validate --online -c "+config, 0, silent+": not reachable", frozen+": not reachable")
}

func TestSinkOutlivesBootstrapBroker(t *testing.T) {
	q := newQueue(t)
	audit := testkit.Broker(t, kfake.NumBrokers(3), kfake.SeedTopics(1, "audit", "audit.index"))
	p := q.proxy("audit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: [" +
		audit.ListenAddrs()[0] + "]}}]}")
	lines := func() int64 { return audit.PartitionInfo("audit", 0).HighWatermark }
	testkit.Eventually(t, "the first line", func() bool { return lines() > 0 })
	q.check(audit.RemoveNode(0))

	// the sink drops its client
	outage := audit.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	q.settle(p, kgo.AckAccept)
	p.AwaitLogLine("message", "the audit log cannot be written")
	before := lines()
	outage.Remove()
	testkit.Eventually(t, "more lines", func() bool { return lines() > before })
}

func TestOutageIsInTheAuditLog(t *testing.T) {
	q := newQueue(t, kfake.NumBrokers(1))
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	p := q.proxy("audit: {sinks: [{type: file, path: " + log + "}]}")
	q.acknowledge(p, kgo.AckAccept) // this member goes on dialling the broker
	q.Close()
	testkit.Eventually(t, "the line", func() bool {
		text, _ := os.ReadFile(log)
		return bytes.Contains(text, []byte(event.KindUnreachable))
	})

	q.stop(p)
	q.expect("tail --since 1h --until "+time.Now().Format(time.RFC3339Nano)+" "+log, 0, "unreachable",
		"one broker at "+q.bootstrap)
}

func TestReplicasOfOwnTopics(t *testing.T) {
	for name, c := range map[string]struct {
		audit, dlq string
		want       int16
	}{
		"not set": {"{}", "{}", 3},
		"default": {"{replication_factor: 0}", "{replication: -1}", -1},
		"one":     {"{replication_factor: 1}", "{replication: 1}", 1},
	} {
		t.Run(name, func(t *testing.T) {
			q := newQueue(t, kfake.NumBrokers(3))
			q.ControlKey(int16(kmsg.CreateTopics), func(r kmsg.Request) (kmsg.Response, error, bool) {
				if asked := r.(*kmsg.CreateTopicsRequest).Topics[0]; asked.ReplicationFactor != c.want {
					t.Errorf("replicas of %s: got %d, want %d", asked.Topic, asked.ReplicationFactor, c.want)
				}
				return nil, nil, false
			})

			config := "audit: {extra_sink: '{type: kafka, topic: audit, create: " + c.audit + "}'}\n" +
				"policies: [{name: dlq, builtin: dlq, config: {create: " + c.dlq + "}}]\n"
			p := q.proxy(config)
			q.settle(p, kgo.AckReject)
			testkit.Eventually(t, "the topics", func() bool {
				return q.TopicInfo("audit.index") != nil && q.TopicInfo("dlq.orders") != nil
			})

			if c.want == 1 {
				file := clitest.ConfigFile(t, config+"upstream: {bootstrap: ["+q.bootstrap+"]}")
				q.expect("validate --online -c "+file, 0, "audit: with only one replica",
					"dlq.orders: with only one replica")
			}
		})
	}
}

func TestReadersWithoutALeader(t *testing.T) {
	q := newQueue(t, kfake.SeedTopics(4, "audit", "audit.index", "dlq.orders"))
	p := q.proxy("audit: {sinks: [{type: kafka, topic: audit, flush_timeout: 1m}]}\npolicies: [{name: dlq, builtin: dlq, timeout: 30s, config: {budget: 5s}}]")
	q.settle(p, kgo.AckAccept)
	q.settle(p, kgo.AckReject)
	q.stop(p)

	// An empty partition fails, so nothing but that failure speaks against an all-clear.
	unread := map[string]string{}
	for _, topic := range []string{"audit", "dlq.orders"} {
		all := q.PartitionInfos(topic)
		empty := all[slices.IndexFunc(all, func(p *kfake.PartitionInfo) bool { return p.HighWatermark == 0 })].Partition
		q.Fault(kfake.Fault{
			Keys:       []kmsg.Key{kmsg.ListOffsets, kmsg.Fetch},
			Topic:      topic,
			Partitions: []int32{empty},
			Err:        kerr.LeaderNotAvailable,
			Count:      -1,
		})
		unread[topic] = fmt.Sprintf("partition %d of %s cannot be read (no leader)", empty, topic)
	}

	from := " --from kafka://" + q.bootstrap + "/audit"
	var commands sync.WaitGroup
	defer commands.Wait()

	commands.Go(func() { q.expect("explain orders/0/0"+from, 0, unread["audit"], "accepted") })
	commands.Go(func() { q.expect("audit verify"+from, 1, unread["audit"]) })
	commands.Go(func() { q.expect("audit export"+from, 1, unread["audit"], "share.ack") })
	commands.Go(func() { q.expect("tail --since 1h --until 1ms"+from, 1, unread["audit"], "orders") })
	commands.Go(func() { q.expect("dlq inspect"+from, 1, unread["dlq.orders"], "billing") })

	if report := q.expect("report -o json"+from, 0, unread["audit"], "1 accepted"); strings.Contains(report, `"ok"`) {
		t.Errorf("report with an unreadable partition: got a check that is ok, want none:\n%s", report)
	}
}

func TestKillWhileALetterAwaitsConfirmation(t *testing.T) {
	q := newQueue(t)
	letters := testkit.Broker(t, kfake.SeedTopics(1, "dlq.orders"))
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	config := "audit: {sinks: [{type: file, path: " + log + "}]}\n" +
		"policies: [{name: dlq, builtin: dlq, timeout: 30s, config: {budget: 10s, cluster: {bootstrap: [" +
		letters.ListenAddrs()[0] + "]}}}]"
	p := q.proxy(config)
	q.settle(p, kgo.AckReject)
	letters.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		p.Cmd.Process.Kill()
		return nil, nil, false
	})

	q.acknowledge(p, kgo.AckReject)
	p.Wait()
	q.stop(q.proxy(config))

	text, err := os.ReadFile(log)
	q.check(err)
	var got []string
	for line := range bytes.Lines(text) {
		e, err := event.Parse(line)
		q.check(err)
		for _, r := range e.Ack.Asked {
			got = append(got, fmt.Sprintln(r.Type, r.First, e.Verdict.State, strings.Contains(e.Note, "killed")))
		}
	}

	if want := []string{"reject 0 accepted false\n", "reject 1 not_sent true\n"}; !slices.Equal(got, want) {
		t.Errorf("the log has %q, want %q", got, want)
	}
}

// The steps of "Bypass or remove ackproxy" in docs/restarts.md.
func TestGaugesAfterClientsHaveLeft(t *testing.T) {
	q := newQueue(t, kfake.SeedTopics(1, "dlq.orders"))
	outage := q.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Produce},
		Topic: "dlq.orders",
		Err:   kerr.TopicAuthorizationFailed,
		Count: -1,
	})

	p := q.proxy("audit: {sinks: [{type: kafka, topic: audit}]}\npolicies: [{name: dlq, builtin: dlq}]")
	q.settle(p, kgo.AckReject)
	zero := regexp.MustCompile(`(?m)^ackproxy_(connections|dlq_spool_bytes|audit_backlog_bytes)\{.*\} 0$`)

	canStop := func() bool {
		_, metrics := p.Get("/metrics")
		return len(zero.FindAllString(metrics, -1)) == 4
	}
	if canStop() {
		t.Error("all gauges are 0, although a dead letter waits")
	}

	outage.Remove()
	testkit.Eventually(t, "all gauges to be 0", canStop)
}
