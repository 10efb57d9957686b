// Package statedir takes files away from a running ackproxy while its dead-letter cluster is down.
package statedir

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// rig is a proxy in front of an embedded broker. Nothing listens on letterPort until a test starts a broker there.
type rig struct {
	t          *testing.T
	ctx        context.Context
	proxy      *gateway.Gateway
	state      string
	letterPort int
}

func newRig(t *testing.T) *rig {
	program, err := gateway.PlainProgram() // before the time limit, because it may have to be built
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	dir := t.TempDir()
	r := &rig{t: t, ctx: ctx, state: filepath.Join(dir, "state")}

	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})

	r.letterPort = testkit.Ports(t, 1)
	config := filepath.Join(dir, "config.yaml")
	text := fmt.Sprintf(`policies: [{name: dlq, builtin: dlq, config: {cluster: {bootstrap: ["127.0.0.1:%d"]}, budget: 500ms}}]`, r.letterPort)
	r.check(os.WriteFile(config, []byte(text), 0o600))

	r.proxy, err = gateway.Start(ctx, gateway.Options{Program: program, Upstream: broker.ListenAddrs()[0], Brokers: 1, Dir: dir, Args: []string{"-c", config}})
	r.check(err)
	t.Cleanup(func() {
		if r.proxy.Running() {
			r.proxy.Kill()
		}
		if t.Failed() {
			t.Log(r.proxy.Logs(20))
		}
	})
	return r
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// reject produces n records, and rejects each delivery until the proxy has spooled n more dead letters.
func (r *rig) reject(n int) {
	const spooled = `ackproxy_dlq_offsets_total{result="spooled"}`
	want := r.metric(spooled) + float64(n)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.FetchMaxWait(100*time.Millisecond), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"))
	r.check(err)
	defer client.Close()
	var records []*kgo.Record
	for range n {
		records = append(records, &kgo.Record{Topic: "orders", Value: []byte("order")})
	}
	r.check(client.ProduceSync(r.ctx, records...).FirstErr())
	for r.metric(spooled) < want {
		client.PollFetches(r.ctx).EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckReject) })
		r.check(client.FlushAcks(r.ctx))
	}
}

func (r *rig) metric(name string) float64 {
	sums, err := gateway.Sums(r.ctx, r.proxy.Admin)
	r.check(err)
	return sums[name]
}

func (r *rig) awaitMetric(name string, value float64) {
	r.check(r.proxy.Until(r.ctx, fmt.Sprint(name, " is ", value), func(context.Context) bool { return r.metric(name) == value }))
}

// removeState takes the directory away in one step. os.RemoveAll could fail, because the proxy creates files again.
func (r *rig) removeState() {
	trash := filepath.Join(r.t.TempDir(), "trash")
	r.check(os.Rename(r.state, trash))
	r.check(os.RemoveAll(trash))
}

func (r *rig) wantStory(record string, parts ...string) {
	r.t.Helper()
	out, err := exec.CommandContext(r.ctx, r.proxy.Program, "explain", record, r.proxy.Audit).CombinedOutput()
	r.check(err)
	for _, part := range parts {
		if !strings.Contains(string(out), part) {
			r.t.Errorf("explain does not say %q:\n%s", part, out)
		}
	}
}

func TestRemovedDuringAnOutage(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.reject(3)
	r.removeState()
	r.reject(397)
	r.awaitMetric("ackproxy_dlq_spool_usable", 1)
	r.check(r.proxy.Kill())

	letters := testkit.Broker(t, kfake.Ports(r.letterPort), kfake.SeedTopics(1, "dlq.orders"))
	r.check(r.proxy.Restart(r.ctx))
	r.awaitMetric("ackproxy_dlq_spool_bytes", 0)
	if n := letters.PartitionInfo("dlq.orders", 0).HighWatermark; n != 400 {
		t.Errorf("%d of 400 dead letters have arrived", n)
	}
	r.check(r.proxy.Stop())
	r.wantStory("orders/0/0", "dead-lettered")
}

func TestLostAtTheStop(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.reject(3)
	r.check(r.proxy.Until(r.ctx, "a file in the place of state.dir", func(context.Context) bool {
		r.removeState() // the proxy can create it again before the next step
		return os.WriteFile(r.state, nil, 0o600) == nil
	}))
	r.awaitMetric("ackproxy_dlq_spool_usable", 0)
	r.check(r.proxy.Stop())
	if log := r.proxy.Logs(50); !strings.Contains(log, "dead letters are lost from the spool: 3") {
		t.Error("the log does not report the loss")
	}
	r.wantStory("orders/0/2", `"billing": rejected`, "Its dead letter was lost")
}

func TestSegmentEmptied(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.reject(3)
	files, err := filepath.Glob(filepath.Join(r.state, "dlq-dlq", "*", "*.spool"))
	r.check(err)
	r.check(os.Truncate(files[0], 0))
	r.reject(1)
	r.check(r.proxy.Stop())
	r.wantStory("orders/0/0", `"billing": rejected`, "lost the dead letter")
	r.wantStory("orders/0/3", "dead-lettered")
}
