package run

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// defaultsRig is a proxy whose dlq policy has hardly any setting, in front of a broker with a delivery limit of 2.
type defaultsRig struct {
	*clitest.Instance
	t      *testing.T
	broker *kfake.Cluster
	state  string
	args   []string
}

func newDefaultsRig(t *testing.T, options ...kfake.Opt) *defaultsRig {
	t.Helper()
	options = append([]kfake.Opt{
		kfake.SeedTopics(1, "orders"),
		kfake.BrokerConfigs(map[string]string{"group.share.delivery.count.limit": "2"}),
	}, options...)
	r := &defaultsRig{t: t, broker: testkit.Broker(t, options...), state: t.TempDir()}
	r.broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	return r
}

// start starts the proxy with the policy dlq, followed by further lines of policies. The budget is for a busy machine.
func (r *defaultsRig) start(as form, config, laterPolicies string) {
	r.t.Helper()
	file := clitest.ConfigFile(r.t,
		fmt.Sprintf("policies:\n  - {name: dlq, %s, config: {budget: 10s, %s}}\n%s", as("dlq"), config, laterPolicies))
	r.args = []string{"-c", file, "--upstream", r.broker.ListenAddrs()[0], "--state", r.state, "--audit", "file:own.jsonl"}
	r.restart()
}

func (r *defaultsRig) restart() {
	r.Instance = clitest.Start(r.t, r.args...)
	r.AwaitPlugins()
}

func (r *defaultsRig) stop(signal os.Signal) {
	r.Signal(signal)
	r.Wait()
}

func (r *defaultsRig) client(options ...kgo.Opt) *kgo.Client {
	r.t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.broker.ListenAddrs()...))...)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(client.Close)
	return client
}

func (r *defaultsRig) countLetters() int64 {
	if partition := r.broker.PartitionInfo("dlq.orders", 0); partition != nil {
		return partition.HighWatermark
	}
	return 0
}

// awaitLetter returns the value and the headers of the first dead letter.
func (r *defaultsRig) awaitLetter() map[string]string {
	r.t.Helper()
	return r.awaitLetterIn("dlq.orders")
}

func (r *defaultsRig) awaitLetterIn(topic string) map[string]string {
	r.t.Helper()
	testkit.Eventually(r.t, "a dead letter in "+topic, func() bool {
		partition := r.broker.PartitionInfo(topic, 0)
		return partition != nil && partition.HighWatermark > 0
	})
	ctx, cancel := context.WithTimeout(r.t.Context(), clitest.Timeout)
	defer cancel()

	records := r.client(kgo.ConsumeTopics(topic)).PollFetches(ctx).Records()
	if len(records) == 0 {
		r.t.Fatal("the dead letter cannot be read")
	}
	fields := map[string]string{"value": string(records[0].Value)}
	for _, h := range records[0].Headers {
		fields[h.Key] = string(h.Value)
	}
	return fields
}

func (r *defaultsRig) wantLetter(reason, uncertain string) {
	r.t.Helper()
	got := r.awaitLetter()
	if got["value"] != "v" || got["ackproxy.dlq.reason"] != reason || got["ackproxy.dlq.uncertain"] != uncertain {
		r.t.Errorf("got the dead letter %v, want its value, the reason %s, and uncertain=%q", got, reason, uncertain)
	}
}

func (r *defaultsRig) retention() string {
	r.t.Helper()
	topics, err := kadm.NewClient(r.client()).DescribeTopicConfigs(r.t.Context(), "dlq.orders")
	if err != nil {
		r.t.Fatal(err)
	}
	for _, config := range topics[0].Configs {
		if config.Key == "retention.ms" {
			return config.MaybeValue()
		}
	}
	return ""
}

func (r *defaultsRig) lastDeliveries() string {
	content, _ := os.ReadFile(filepath.Join(r.state, "dlq-dlq", "last-deliveries.json"))
	return string(content)
}

func (r *defaultsRig) holdLastDelivery() (crash func()) {
	crash = deliver(r.t, r.Address, 2, 1)
	testkit.Eventually(r.t, "the delivery is saved", func() bool { return r.lastDeliveries() != "" })
	return crash
}

func TestCrashingRecordIsKeptByDefault(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "", "")
		deliver(t, r.Address, 2, 1)()
		r.wantLetter("lock_expired_at_limit", "")
		if got := r.retention(); got != "-1" {
			t.Errorf("got retention.ms=%s for the new topic, want -1", got)
		}
	})
}

func TestRetentionOfANewTopic(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for config, want := range map[string]string{"create: {retention: 1d}": "86400000", "create: true": "1209600000"} {
			r := newDefaultsRig(t)
			r.broker.Fault(kfake.Fault{
				Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.PolicyViolation, Count: -1,
				When: func(request kmsg.Request) bool {
					for _, config := range request.(*kmsg.CreateTopicsRequest).Topics[0].Configs {
						if config.Name == "retention.ms" && *config.Value == "-1" {
							return true
						}
					}
					return false
				},
			})

			r.start(as, config, "")
			rejectOne(t, r.Address, 1)
			r.awaitLetter()
			if got := r.retention(); got != want {
				t.Errorf("%s, in a cluster that demands a limit: got retention.ms=%s, want %s", config, got, want)
			}
		}
	})
}

func TestCreationCanBeOff(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		for _, config := range []string{"create: false", "create: null"} {
			r := newDefaultsRig(t)
			r.start(as, config, "")
			rejectOne(t, r.Address, 1)
			awaitMetric(r.Instance, `ackproxy_dlq_offsets_total.*"spooled"} 1`)
			if r.broker.TopicInfo("dlq.orders") != nil {
				t.Errorf("%s: the topic was created, want none", config)
			}
		}
	})
}

func TestDLQRunsLast(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		const later = "  - {name: later, builtin: rules, config: {rules: [{name: a, match: {type: %s}, do: {change: %s}}]}}\n" +
			"  - {name: copy, builtin: audit, config: {sinks: [{type: file, path: copy.jsonl}]}}\n"

		r := newDefaultsRig(t)
		r.start(as, "", fmt.Sprintf(later, "release", "reject"))
		deliver(t, r.Address, 1, 1)
		r.wantLetter("policy", "")

		r = newDefaultsRig(t)
		r.start(as, "infer: false, on: [reject]", fmt.Sprintf(later, "reject", "release"))
		rejectOne(t, r.Address, 1)
		if n := r.countLetters(); n != 0 {
			t.Errorf("got %d dead letters for a Reject that became a Release, want 0", n)
		}
	})
}

// The plugin fails, so only its declaration can keep the Reject from the broker.
func TestPluginThatWritesDeadLettersFailsClosed(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	for settings, want := range map[string]string{
		", config: {host: 127.0.0.1, fail: true, writesDeadLetters: true}":                      "respond",
		", config: {host: 127.0.0.1, fail: true, writesDeadLetters: true}, on_failure: forward": "forward",
		", config: {host: 127.0.0.1, fail: true}":                                               "forward",
	} {
		file := clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("mine", path, sum, settings))
		p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:own.jsonl")
		p.AwaitPlugins()
		member, err := kgo.NewClient(kgo.SeedBrokers(p.Address), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
			kgo.WithContext(t.Context()), kgo.FetchMaxWait(50*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(member.Close)

		if err := member.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		member.PollRecords(t.Context(), 1).EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckReject) })
		go member.FlushAcks(t.Context())
		awaitMetric(p, `ackproxy_policy_failures_total{.*"`+want+`".*} [1-9].*`)
	}
}

// A shutdown ends the wait for a higher delivery count.
func TestUnreadableLimitLosesNoRecord(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.broker.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.GroupAuthorizationFailed, Count: -1})
		r.start(as, "", "")
		deliver(t, r.Address, 2, 2)()
		if n := r.countLetters(); n != 0 {
			t.Errorf("got %d dead letters before the wait has ended, want 0", n)
		}

		r.stop(syscall.SIGTERM)
		r.wantLetter("release_at_limit", "delivery_limit")
		out, _ := clitest.Command(t, "dlq", "inspect", "--bootstrap", r.broker.ListenAddrs()[0]).CombinedOutput()
		for _, want := range []string{"--include delivery_limit", "DescribeConfigs", "audit.delivery_limits"} {
			if !strings.Contains(string(out), want) {
				t.Errorf("dlq inspect: want %q in\n%s", want, out)
			}
		}
	})
}

func TestKillDuringALastDelivery(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "", "")
		crash := r.holdLastDelivery()
		r.stop(syscall.SIGKILL)
		crash()

		r.restart()
		r.wantLetter("lock_expired_at_limit", "")
		r.stop(syscall.SIGTERM)
		r.restart()
		r.stop(syscall.SIGTERM)
		if n := r.countLetters(); n != 1 || r.lastDeliveries() != "" {
			t.Errorf("got %d dead letters and the file %q after a graceful restart, want 1 and none", n, r.lastDeliveries())
		}
	})
}

func TestAcceptedLastDeliveryGetsNoLetter(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t)
		r.start(as, "", "")
		accept := make(chan struct{})
		r.produce(1)
		r.consume("billing", func(record *kgo.Record) {
			if record.DeliveryCount() == 1 {
				record.Ack(kgo.AckRelease)
				return
			}
			<-accept
			record.Ack(kgo.AckAccept)
		})

		testkit.Eventually(t, "the delivery is saved", func() bool { return r.lastDeliveries() != "" })
		if as("dlq") == asStock("dlq") { // the member still holds the record after a kill of the plugin alone
			_ = syscall.Kill(r.PluginPIDs(1)[0], syscall.SIGKILL)
			r.PluginPIDs(2)
			r.AwaitPlugins()
		}

		close(accept)
		testkit.Eventually(t, "the delivery is settled", func() bool { return r.lastDeliveries() == "" })
		r.stop(syscall.SIGKILL)
		r.restart()
		r.stop(syscall.SIGTERM)
		if n := r.countLetters(); n != 0 {
			t.Errorf("got %d dead letters for an accepted record, want 0", n)
		}
	})
}

func (r *defaultsRig) produce(records int) {
	r.t.Helper()
	producer := r.client(kgo.DefaultProduceTopic("orders"))
	for range records {
		if err := producer.ProduceSync(r.t.Context(), kgo.StringRecord("v")).FirstErr(); err != nil {
			r.t.Fatal(err)
		}
	}
}

// consume runs a member until the test ends.
func (r *defaultsRig) consume(group string, handle func(*kgo.Record)) {
	r.t.Helper()
	ctx := r.t.Context()
	member, err := kgo.NewClient(kgo.SeedBrokers(r.Address), kgo.ConsumeTopics("orders"), kgo.ShareGroup(group),
		kgo.WithContext(ctx), kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		r.t.Fatal(err)
	}

	r.t.Cleanup(member.Close)
	go func() {
		for ctx.Err() == nil {
			member.PollFetches(ctx).EachRecord(handle)
			_ = member.FlushAcks(ctx)
		}
	}()
}

func TestGroupPausesWhileItsLettersHaveNoPlace(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t, kfake.SeedTopics(1, "dlq.orders"))
		r.broker.SetGroupConfigs("healthy", map[string]string{"share.auto.offset.reset": "earliest"})
		outage := r.broker.Fault(kfake.Fault{
			Keys: []kmsg.Key{kmsg.Produce}, Topic: "dlq.orders", Err: kerr.TopicAuthorizationFailed, Count: -1,
		})
		if err := os.WriteFile(filepath.Join(r.state, "dlq-dlq"), nil, 0o600); err != nil { // in place of the spool
			t.Fatal(err)
		}
		r.start(as, "", "")

		var rejected, accepted atomic.Int64
		r.consume("billing", func(record *kgo.Record) {
			if record.Offset > 0 { // the client may have fetched the first one again before the pause
				rejected.Add(1)
			}
			record.Ack(kgo.AckReject)
		})
		r.consume("healthy", func(record *kgo.Record) {
			accepted.Add(1)
			record.Ack(kgo.AckAccept)
		})

		r.produce(1)
		awaitMetric(r.Instance, `ackproxy_paused_groups 1`)
		awaitMetric(r.Instance, `ackproxy_dlq_unplaced{policy="dlq"} 1`)
		awaitMetric(r.Instance, `ackproxy_\w*limited\w*{reason="policy_failed"} [1-9].*`)
		r.produce(5)
		testkit.Eventually(t, "the healthy group goes on", func() bool { return accepted.Load() == 6 })
		if got := rejected.Load(); got != 0 {
			t.Errorf("the paused group got %d new records, want 0", got)
		}

		outage.Remove()
		testkit.Eventually(t, "all records have a dead letter", func() bool {
			out, _ := clitest.Command(t, "dlq", "inspect", "-o", "json", "--bootstrap", r.broker.ListenAddrs()[0]).Output()
			return strings.Contains(string(out), `"ids":6`)
		})
		awaitMetric(r.Instance, `ackproxy_paused_groups 0`)
	})
}
