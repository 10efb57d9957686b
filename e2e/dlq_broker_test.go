package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	queueTopic   = "errors.deadletterqueue.topic.name"
	queueCopies  = "errors.deadletterqueue.copy.record.enable"
	queueAllowed = "errors.deadletterqueue.group.enable"
)

// TestBrokersOwnQueue: with when_effective, ackproxy leaves a group to the broker's dead-letter queue if that works. If
// the queue is set but does not work, ackproxy writes the dead letters and says why.
func TestBrokersOwnQueue(t *testing.T) {
	c := exclusiveCluster(t, oneBroker) // it changes share.version
	ctx := within(t, 2*time.Minute)
	beside := proxy(t, c, gateway.Options{Args: deadLetters(t, c, "", map[string]any{"stand_down": "when_effective"})})
	always := proxy(t, c, gateway.Options{Args: deadLetters(t, c, "", nil)})
	const n = 6
	for _, one := range []struct {
		name   string
		queue  string // the group's setting for the broker's queue; it may name the same topic as the policy
		flag   string // the target topic's errors.deadletterqueue.group.enable
		level  int16  // level of share.version
		proxy  *gateway.Gateway
		broker int    // number of dead letters that the broker writes
		ours   int    // number of dead letters that ackproxy writes
		says   string // text in the log
		why    string // reason in the metric
	}{
		{"works", "dlq.works", "true", 2, beside, n, 0, "is set and works", ""},
		{"never", "dlq.never", "true", 2, always, n, n, "is set and works", ""},
		{"no-copy", "dlq.no-copy", "true", 2, beside, n, n, "no key and no value", "no_copy"},
		{"no-topic", "dlq.nowhere", "true", 2, beside, 0, n, "there is no such topic", "no_topic"},
		{"no-prefix", "no-prefix-letters", "true", 2, beside, 0, n, "does not begin with", "prefix"},
		{"no-flag", "dlq.no-flag", "false", 2, beside, 0, n, "does not have " + queueAllowed + "=true", "not_allowed"},
		{"level", "dlq.level", "true", 1, beside, 0, n, "share.version is finalized at 1", "share_version"},
	} {
		t.Run(one.name, func(t *testing.T) {
			if one.level == 2 {
				t.Parallel()
			}
			target := "dlq." + one.name
			for topic, settings := range map[string]map[string]string{one.name: nil, target: {queueAllowed: one.flag}} {
				if err := deadletter.Topic(ctx, c.Client(), topic, 1, settings); err != nil {
					t.Fatal(err)
				}
			}
			if one.name == "no-prefix" {
				if err := deadletter.Topic(ctx, c.Client(), one.queue, 1, map[string]string{queueAllowed: "true"}); err != nil {
					t.Fatal(err)
				}
			}
			if one.level != 2 {
				if err := deadletter.Finalize(ctx, c.Client(), "share.version", one.level, false); err != nil {
					t.Fatal(err)
				}
				defer func() {
					if err := deadletter.Finalize(t.Context(), c.Client(), "share.version", 2, true); err != nil {
						t.Fatal(err)
					}
				}()
			}
			g := group(t, c, "g", map[string]string{queueTopic: one.queue, queueCopies: fmt.Sprint(one.name != "no-copy")})
			for half := 1; half <= 2; half++ { // two rounds: once the dead letters of the second round are there, an unwanted one of the first round is there, too
				if err := c.Produce(ctx, one.name, 1, n/2); err != nil {
					t.Fatal(err)
				}
				if _, err := (deadletter.Consumer{Bootstrap: one.proxy.Bootstrap(), Group: g, Topic: one.name}).Settle(ctx, n/2); err != nil {
					t.Fatal(err)
				}
				testkit.Eventually(t, "letters", func() bool { // the broker writes them after it has answered
					ours, broker := writers(t, ctx, c, target)
					return len(ours)+len(broker) >= half*(one.ours+one.broker)/2
				})
			}
			ours, broker := writers(t, ctx, c, target)
			t.Logf("%d letters by the proxy, %d by the broker", len(ours), len(broker))
			if len(ours) != one.ours || len(broker) != one.broker {
				t.Errorf("want %d and %d", one.ours, one.broker)
			}
			if one.name == "no-prefix" {
				if letters, err := deadletter.Read(ctx, c.Bootstrap(), one.queue); err != nil || len(letters) > 0 {
					t.Errorf("%d letters in the broker's queue, %v", len(letters), err)
				}
			}
			testkit.EventuallyAll(t, func(try *testkit.Attempt) { // the log is written in the background
				if log := one.proxy.Logs(1000); !strings.Contains(log, "group \\\""+g+"\\\": ") || !strings.Contains(log, one.says) {
					try.Errorf("the log does not say %q: %s", one.says, log)
				}
				metrics, err := one.proxy.Metrics(ctx)
				noError(t, err)
				if series := fmt.Sprintf(`ackproxy_dlq_took_over_total{policy="dlq",why=%q} `, one.why); one.why != "" && !strings.Contains(metrics, series) {
					try.Errorf("no %s in the metrics", series)
				}
			})
		})
	}
}

// writers returns the dead letters of the proxy and those of the broker.
func writers(t *testing.T, ctx context.Context, c *kafka.Cluster, topic string) (ours, broker []*kgo.Record) {
	t.Helper()
	all, err := deadletter.Read(ctx, c.Bootstrap(), topic)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		if _, is := deadletter.Header(r, "ackproxy.dlq.id"); is {
			ours = append(ours, r)
		} else {
			broker = append(broker, r)
		}
	}
	return ours, broker
}
