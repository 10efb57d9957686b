package run

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// form returns the key that runs a policy in the proxy, or as a stock plugin.
type form func(name string) string

func asBuiltin(name string) string { return "builtin: " + name }
func asStock(name string) string   { return "plugin: {stock: " + name + "}" }

func inBothForms(t *testing.T, test func(*testing.T, form)) {
	t.Parallel()
	for name, as := range map[string]form{"builtin": asBuiltin, "stock": asStock} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, as)
		})
	}
}

// deliver lets a member receive one new record, and release it so many times. It returns a function that drops the
// member's connections.
func deliver(t *testing.T, address string, deliveries, releases int) (crash func()) {
	t.Helper()
	ctx, crash := context.WithTimeout(t.Context(), clitest.Timeout)
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { conn.Close() })
		}
		return conn, err
	}

	member, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
		kgo.Dialer(dial),
		kgo.WithContext(ctx), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(member.Close)
	err = member.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("v")}).FirstErr()
	for n := 0; n < deliveries && err == nil; err = cmp.Or(err, ctx.Err()) {
		for _, r := range member.PollFetches(ctx).Records() {
			n++
			if n <= releases {
				r.Ack(kgo.AckRelease)
				err = member.FlushAcks(ctx)
			}
		}
	}

	if err != nil {
		t.Fatal(err)
	}
	return crash
}

func awaitMetric(p *clitest.Instance, pattern string) {
	p.T.Helper()
	line := regexp.MustCompile("(?m)^" + pattern + "$")
	testkit.Eventually(p.T, pattern, func() bool {
		_, metrics := p.Get("/metrics")
		return line.MatchString(metrics)
	})
}

// Without a source, only audit.delivery_limits tells that the second delivery is the last.
func TestConfiguredDeliveryLimit(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for releases, want := range map[int]string{
			2: `ackproxy_dlq_offsets_total.*"produced"} 1`,
			1: `ackproxy_dlq_lost\w*{policy="letters"} 1`,
		} {
			file := clitest.ConfigFile(t,
				fmt.Sprintf("audit: {delivery_limits: {billing: 2}}\npolicies: [{name: letters, %s, config: {budget: 10s, infer: false, cluster: {bootstrap: [%s]}}}]",
					as("dlq"), clitest.Cluster(t, kfake.SeedTopics(1, "dlq.orders"))))
			p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit",
				"file:own.jsonl")
			p.AwaitPlugins()
			crash := deliver(t, p.Address, 2, releases)
			crash()
			awaitMetric(p, want)
		}
	})
}

func TestFurtherLogIsReopenedAndVerified(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		log := filepath.Join(t.TempDir(), "copy.jsonl")
		file := clitest.ConfigFile(t, fmt.Sprintf("audit: {instance: pod-7, digest: {every: 1h}}\n"+
			"policies: [{name: copy, %s, config: {sinks: [{type: file, path: %q}]}}, {name: letters, %s, config: {budget: 10s, create: {}}}]",
			as("audit"), log, as("dlq")))
		p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:own.jsonl")
		p.AwaitPlugins()
		testkit.Eventually(t, "the start line", func() bool {
			text, _ := os.ReadFile(log)
			return strings.Contains(string(text), `"pod-7/`)
		})

		if err := os.Rename(log, log+".1"); err != nil {
			t.Fatal(err)
		}

		p.Signal(syscall.SIGHUP)
		testkit.Eventually(t, "a new file", func() bool {
			_, err := os.Stat(log)
			return err == nil
		})

		rejectOne(t, p.Address, 1)
		awaitMetric(p, `ackproxy_audit_events_total{result="written",stream="policies.copy"} [1-9].*`)
		p.Signal(syscall.SIGTERM)
		p.Wait()

		if text, _ := os.ReadFile(log); !strings.Contains(string(text), `"digest":{`) {
			t.Errorf("no digest:\n%s", text)
		}
		if out, err := clitest.Command(t, "audit", "verify", log+".1", log).CombinedOutput(); err != nil {
			t.Errorf("audit verify failed: %v\n%s", err, out)
		}

		// A plugin's log cannot show that no record was given up. That must be clear without its start line, too.
		want := `"accounted":\s*"ok"`
		if as("audit") == asStock("audit") {
			want = `"accounted":\s*"not_checked"`
		}
		if out, _ := clitest.Command(t, "report", "-o", "json", log).
			CombinedOutput(); !regexp.MustCompile(want).Match(out) {
			t.Errorf("want %s in %s", want, out)
		}
	})
}

// A kill during an outage loses neither the dead letter nor the lines that wait.
func TestKillDuringOutage(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		k := testkit.Broker(t, kfake.SeedTopics(1, "dlq.orders"))
		outage := k.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
		file := clitest.ConfigFile(t, fmt.Sprintf(`policies:
  - {name: copy, %s, config: {sinks: [{type: kafka, topic: copy, create: {partitions: 1}, cluster: {bootstrap: [%[3]s]}}]}}
  - {name: letters, %[2]s, timeout: 30s, config: {budget: 100ms, cluster: {bootstrap: [%[3]s]}}}`, as("audit"),
			as("dlq"), k.ListenAddrs()[0]))

		state := t.TempDir()
		args := []string{"-c", file, "--upstream", orders(t), "--state", state, "--audit", "file:own.jsonl"}
		p := clitest.Start(t, args...)
		rejectOne(t, p.Address, 1)
		awaitMetric(p, `ackproxy_audit_head_seq{stream="policies.copy"} [2-9]`)
		p.Signal(syscall.SIGKILL)
		p.Wait()
		outage.Remove()
		clitest.Start(t, args...)
		awaitRecords(t, k, map[[2]string]bool{{"dlq.orders", ""}: true, {"copy", `"reject"`}: true})
	})
}

// MSK's IAM can allow Write on every topic, and still refuse a producer id.
func TestProducerIDIsRefused(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		const permission = "WriteDataIdempotently"
		for _, one := range []struct{ policy, config, topic, value string }{
			{"dlq", "{cluster: {bootstrap: [%s]}}", "dlq.orders", ""},
			{"audit", "{sinks: [{type: kafka, topic: copy, cluster: {bootstrap: [%s]}}]}", "copy", `"reject"`},
		} {
			k := testkit.Broker(t, kfake.SeedTopics(3, "dlq.orders", "copy", "copy.index"))
			denial := k.Fault(kfake.Fault{
				Keys:  []kmsg.Key{kmsg.InitProducerID},
				Err:   kerr.ClusterAuthorizationFailed,
				Count: -1,
			})

			file := clitest.ConfigFile(t,
				fmt.Sprintf("upstream: {bootstrap: [%s]}\nstate: {dir: %q}\npolicies: [{name: p, %s, config: "+
					one.config+"}]",
					orders(t), t.TempDir(), as(one.policy), k.ListenAddrs()[0]))
			if out, err := clitest.Command(t, "validate", "--online", "-c", file).CombinedOutput(); err == nil ||
				!strings.Contains(string(out), permission) {
				t.Errorf("validate: got error %v, want a failure that names the permission\n%s", err, out)
			}

			p := clitest.Start(t, "-c", file, "--audit", "file:own.jsonl")
			p.AwaitPlugins()
			rejectOne(t, p.Address, 1)

			for line := ""; !strings.Contains(line, permission); {
				line = fmt.Sprint(p.AwaitLogLine("message", ""))
			}

			denial.Remove()
			awaitRecords(t, k, map[[2]string]bool{{one.topic, one.value}: true})
		}
	})
}
