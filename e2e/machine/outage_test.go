//go:build machine

package machine

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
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

// Two sidecars have the manual's settings for TLS and for dead letters, and the broker refuses their dead letters. One
// outlives the outage. The pod of the other is deleted.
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

	start := func(topic string) *gateway.Gateway {
		_, err := c.CreateTopic(ctx, topic, 1)
		check(t, err)
		check(t, c.ShareGroup(ctx, topic, nil))
		g, err := gateway.Start(ctx, gateway.Options{Upstream: c.At(kafka.MTLS), Brokers: 1, Dir: t.TempDir(), Env: []string{
			"ACKPROXY_EXTRA_POLICY=" + chartsPolicy,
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
	lives, deleted := start("lives"), start("deleted")
	rejected := 0
	for end := time.Now().Add(*outage); time.Now().Before(end); rejected += batch {
		reject(lives, "lives")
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
	ends, err := c.Admin().ListEndOffsets(ctx, "dlq.lives")
	check(t, err)
	arrived := 0
	ends.Each(func(o kadm.ListedOffset) { arrived += int(o.Offset) })
	t.Logf("outage=%v rejected=%d arrived=%d", *outage, rejected, arrived)
	if arrived != rejected {
		t.Error("not every rejected record has one dead letter")
	}
}
