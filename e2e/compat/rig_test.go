package compat

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

const (
	sourceTopic = "orders"
	letterTopic = "dlq.orders"
)

// rig is an embedded broker, and a directory in which programs run one after the other. Dead letters stay in the spool
// until createLetterTopic is called.
type rig struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	cluster *kfake.Cluster
	broker  string // address
	reasons string // address
	client  *kgo.Client

	// These apply to the next program that starts.
	env      []string
	policies string // as YAML
}

func newRig(t *testing.T) *rig {
	broker := testkit.Broker(t, kfake.SeedTopics(1, sourceTopic))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // the rig may wait for the build of a program
	t.Cleanup(cancel)
	r := &rig{t: t, ctx: ctx, dir: t.TempDir(), cluster: broker, broker: broker.ListenAddrs()[0], reasons: testkit.UnusedAddress(t)}
	// The stored letters grow older each day, and a spool with old letters takes no more.
	const policies = "[{name: dlq, builtin: dlq, config: {cluster: {bootstrap: [%q]}, reasons: {listen: %q}, spool: {max_age: 876000h}}}]"
	r.policies = fmt.Sprintf(policies, r.broker, r.reasons)
	r.client = r.connect(r.broker)
	return r
}

func (r *rig) connect(address string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.FetchMaxWait(100*time.Millisecond))...)
	check(r.t, err)
	r.t.Cleanup(client.Close)
	return client
}

func (r *rig) state() string { return filepath.Join(r.dir, "state") }

func (r *rig) restoreState(from release) {
	check(r.t, os.CopyFS(r.state(), os.DirFS(from.sample("state"))))
	r.adoptNodes()
}

// adoptNodes makes the files of a restored state.dir name this rig's broker. Another program may have the stored port by
// now, and dead letters for another address are in another queue.
func (r *rig) adoptNodes() {
	for _, name := range []string{"nodes.json", "dlq-dlq/clusters.json"} {
		path := filepath.Join(r.state(), name)
		if text, err := os.ReadFile(path); !errors.Is(err, fs.ErrNotExist) {
			check(r.t, err)
			write(r.t, path, regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllString(string(text), r.broker))
		}
	}
}

func (r *rig) start(program string, args ...string) *gateway.Gateway {
	policies := strings.Replace(r.policies, "config: {", "config: {create: false, ", 1)
	config := write(r.t, filepath.Join(r.dir, "config.yaml"), "policies: "+policies)
	g, err := gateway.Start(r.ctx, gateway.Options{Program: program, Upstream: r.broker, Brokers: 1, Dir: r.dir, Args: append(args, "-c", config), Env: r.env})
	check(r.t, err)
	r.t.Cleanup(func() {
		if g.Running() {
			g.Kill()
		}
		if r.t.Failed() {
			r.t.Log(g.Logs(5))
		}
	})
	return g
}

// reject produces records, and rejects them through a proxy.
func (r *rig) reject(g *gateway.Gateway, values ...string) { r.holdAndReject(g, func() {}, values...) }

// holdAndReject is like reject, and calls whileHeld before each Reject.
func (r *rig) holdAndReject(g *gateway.Gateway, whileHeld func(), values ...string) {
	for _, value := range values {
		check(r.t, r.client.ProduceSync(r.ctx, &kgo.Record{Topic: sourceTopic, Value: []byte(value)}).FirstErr())
	}
	consumer := r.connect(g.Bootstrap(), kgo.ConsumeTopics(sourceTopic), kgo.ShareGroup("billing"))
	defer consumer.Close()
	for left := len(values); left > 0; check(r.t, r.ctx.Err()) {
		consumer.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) {
			whileHeld()
			record.Ack(kgo.AckReject)
			left--
		})
	}
	check(r.t, consumer.FlushAcks(r.ctx))
}

func (r *rig) createLetterTopic() {
	_, err := kadm.NewClient(r.client).CreateTopic(r.ctx, 1, 1, nil, letterTopic)
	check(r.t, err)
}

// awaitSpool waits until the spool has n dead letters.
func (r *rig) awaitSpool(n int) {
	r.t.Helper()
	check(r.t, testkit.Until(r.ctx, fmt.Sprint(n, " letters in the spool"), func(context.Context) bool {
		found := 0
		_, err := dlq.ReadSpool(dlq.SpoolDir(r.state(), "dlq"), func(*dlq.Waiting) { found++ })
		return err == nil && found == n
	}))
}

// wantRecords checks the values of all records in a topic, and returns the records.
func (r *rig) wantRecords(topic, want string) (records []*kgo.Record) {
	r.t.Helper()
	ends, err := kadm.NewClient(r.client).ListEndOffsets(r.ctx, topic)
	check(r.t, err)
	consumer := r.connect(r.broker, kgo.ConsumeTopics(topic), kgo.KeepControlRecords())
	var values []string
	for next := int64(0); next < ends[topic][0].Offset; check(r.t, r.ctx.Err()) {
		consumer.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) {
			if next = record.Offset + 1; !record.Attrs.IsControl() {
				records, values = append(records, record), append(values, string(record.Value))
			}
		})
	}
	if got := strings.Join(values, " "); got != want {
		r.t.Fatalf("%s has %q instead of %q", topic, got, want)
	}
	return records
}
