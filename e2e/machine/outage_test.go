//go:build machine

package machine

import (
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

var outage = flag.Duration("outage", 10*time.Minute, "how long the dead-letter topic is away")

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// chartsPolicy is what the value deadLetters of the injection chart gives a sidecar.
const chartsPolicy = `{"name":"dlq","builtin":"dlq","config":{"create":{}}}`

// spoolingPolicy spools denied dead letters even in a pod, where the default pauses the group.
const spoolingPolicy = `{"name":"dlq","builtin":"dlq","config":{"on_failure":["spool","release","forward"]}}`

// Three sidecars have the manual's settings for TLS, and the broker refuses their dead letters. One has the chart's
// policy, and pauses its group. The others spool: one outlives the outage, and the pod of the other is deleted.
func TestLongOutage(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), *outage+10*time.Minute)
	defer cancel()
	c, err := kafka.Boot(ctx, kafka.Options{Version: "4.4.0", Nodes: 1, Users: "sidecar", Patience: time.Minute})
	check(t, err)
	defer c.Close()
	everything := kadm.NewACLs().Allow("User:sidecar").AllowHosts().Topics("*").Groups("*").Clusters().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral)
	check(t, c.Allow(ctx, everything))
	denial := kadm.NewACLs().Deny("User:sidecar").DenyHosts().Topics("dlq.").Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternPrefixed)
	check(t, c.Allow(ctx, denial))

	start := func(topic, policy string) *gateway.Gateway {
		_, err := c.CreateTopic(ctx, topic, 1)
		check(t, err)
		check(t, c.ShareGroup(ctx, topic, nil))
		g, err := gateway.Start(ctx, gateway.Options{Upstream: c.At(kafka.MTLS), Brokers: 1, Dir: t.TempDir(), Env: []string{
			"ACKPROXY_EXTRA_POLICY=" + policy,
			"ACKPROXY_UPSTREAM_TLS_ENABLED=true", "ACKPROXY_UPSTREAM_TLS_CA=" + c.CAFile(),
			"ACKPROXY_UPSTREAM_TLS_CERT=" + c.Certificate("sidecar"), "ACKPROXY_UPSTREAM_TLS_KEY=" + c.Certificate("sidecar"),
			"ACKPROXY_STATE_EPHEMERAL=true", "ACKPROXY_DRAIN_GRACE_PERIOD=10s",
		}})
		check(t, err)
		return g
	}
	const batch = 20
	reject := func(g *gateway.Gateway, topic string) {
		check(t, c.Produce(ctx, topic, 1, batch))
		consumer := deadletter.Consumer{Bootstrap: g.Bootstrap(), Group: topic, Topic: topic, Carrier: deadletter.OnShareAcknowledge}
		records, err := consumer.Settle(ctx, batch)
		check(t, err)
		for _, r := range records {
			if r.DeliveryCount() != 1 {
				t.Fatalf("offset %d came %d times\n%s", r.Offset, r.DeliveryCount(), g.Logs(20))
			}
		}
	}
	lives, deleted := start("lives", spoolingPolicy), start("deleted", spoolingPolicy)
	pauses := start("pauses", chartsPolicy)
	stopRejecting := keepRejecting(ctx, pauses, "pauses")
	defer stopRejecting()

	rejected := 0
	for end := time.Now().Add(*outage); time.Now().Before(end); rejected += batch {
		reject(lives, "lives")
		check(t, c.Produce(ctx, "pauses", 1, batch))
		check(t, kafka.Sleep(ctx, *outage/60)) // the pace of the load
	}

	reject(deleted, "deleted")
	check(t, deleted.Stop())
	if want := fmt.Sprint("dead letters are lost from the spool: ", batch); !strings.Contains(deleted.Logs(50), want) {
		t.Errorf("the log does not say %q:\n%s", want, deleted.Logs(50))
	}
	lines, err := os.ReadFile(deleted.Audit)
	check(t, err)
	if !regexp.MustCompile(`"share.dead_letter".*"lost"`).Match(lines) {
		t.Errorf("the audit log names no lost dead letter:\n%s", lines)
	}

	_, err = c.Admin().DeleteACLs(ctx, denial)
	check(t, err)
	check(t, lives.Until(ctx, "an empty spool", func(ctx context.Context) bool {
		sums, err := gateway.Sums(ctx, lives.Admin)
		return err == nil && sums["ackproxy_dlq_spool_bytes"] == 0
	}))
	check(t, lives.Stop())

	// countLetters counts failed records, and the further dead letters that they have.
	countLetters := func(topic string) (records, duplicates int) {
		letters, err := deadletter.Read(ctx, pauses.Bootstrap(), topic)
		check(t, err)
		ids := map[string]bool{}
		for _, letter := range letters {
			for _, header := range letter.Headers {
				if header.Key == "ackproxy.dlq.id" {
					ids[string(header.Value)] = true
				}
			}
		}
		return len(ids), len(letters) - len(ids)
	}
	check(t, pauses.Until(ctx, "the end of the paused group's backlog", func(context.Context) bool {
		lag, err := c.ShareLag(ctx, "pauses", "pauses", 1)
		return err == nil && lag == 0
	}))
	highestCount := stopRejecting()

	spooled, spooledTwice := countLetters("dlq.lives")
	paused, pausedTwice := countLetters("dlq.pauses")
	check(t, pauses.Stop())
	t.Logf("outage=%v rejected=%d spooled=%d after_the_pause=%d duplicates=%d highest_delivery_count=%d",
		*outage, rejected, spooled, paused, spooledTwice+pausedTwice, highestCount)
	if spooled != rejected || spooledTwice > 0 {
		t.Error("not every record that went through the spool has one dead letter")
	}
	if paused != rejected {
		t.Error("not every record of the paused group has a dead letter")
	}
	if highestCount < 2 || highestCount > 3 {
		t.Errorf("the paused group got a record %d times, want it to lose one or two attempts", highestCount)
	}
}

// keepRejecting runs a member until stop, which returns the highest delivery count that the member has seen.
func keepRejecting(ctx context.Context, g *gateway.Gateway, topic string) (stop func() int32) {
	ctx, cancel := context.WithCancel(ctx)
	var highestCount int32
	var member sync.WaitGroup
	member.Go(func() {
		consumer := deadletter.Consumer{Bootstrap: g.Bootstrap(), Group: topic, Topic: topic, Carrier: deadletter.OnShareAcknowledge}
		records, _ := consumer.Settle(ctx, math.MaxInt) // after an earlier error, dead letters are missing
		for _, r := range records {
			highestCount = max(highestCount, r.DeliveryCount())
		}
	})
	return func() int32 {
		cancel()
		member.Wait()
		return highestCount
	}
}
