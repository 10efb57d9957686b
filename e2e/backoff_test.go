package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/inprocess"
	"github.com/ackproxy/ackproxy/e2e/plugin"
	"github.com/ackproxy/ackproxy/plugins/host"
	"github.com/ackproxy/ackproxy/policy"
)

// TestBackoffPlugin runs examples/plugin-backoff. A consumer releases everything during an outage of 5 s.
func TestBackoffPlugin(t *testing.T) {
	r, spec := &faultRig{T: t, cluster: exclusiveCluster(t, oneBroker)}, plugin.Python(t)
	script, err := os.ReadFile("../examples/plugin-backoff/backoff.py")
	r.check(err)
	sdk, err := filepath.Abs("../plugins/python")
	r.check(err)
	t.Setenv("PYTHONPATH", sdk+":"+os.Getenv("PYTHONPATH"))
	spec.Name, spec.Files, spec.Args, spec.SocketDir, spec.StartTimeout = "backoff", nil, []string{"-c", string(script)}, "/tmp", 2*time.Minute
	backoff, err := host.Start(t.Context(), spec, zerolog.Nop())
	r.check(err)
	defer backoff.Close()
	r.backoffDelays(backoff)
	without, with := r.outage(), r.outage(policy.Member{Policy: backoff})
	if t.Logf("given up: %d records without the plugin, %d with it", without, with); without == 0 || with > 0 {
		t.Fail()
	}
}

func (r *faultRig) backoffDelays(backoff policy.Policy) {
	for _, c := range []struct {
		other       int8
		count       int16
		least, most time.Duration
	}{{policy.Release, 2, time.Second, time.Second}, {policy.Release, 3, 2 * time.Second, 2 * time.Second}, {policy.Release, 99, 4 * time.Second, 15 * time.Second}, {policy.Accept, 3, 0, 0}} {
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		v, err := backoff.Decide(ctx, &policy.Request{Conn: &policy.Conn{}, SessionEpoch: 1, Received: time.Now(), Partitions: []policy.Partition{{
			Ranges:   []policy.Range{{Type: policy.Release}, {First: 2, Last: 2, Type: c.other}},
			Acquired: []policy.Acquisition{{DeliveryCount: c.count, LockUntil: time.Now().Add(30 * time.Second)}},
		}}})
		if cancel(); err != nil || v.DelayForward < c.least || v.DelayForward > c.most {
			r.Errorf("%+v: %v, %v", c, v.DelayForward, err)
		}
	}
}

// outage returns how many of 200 records the broker gives up.
func (r *faultRig) outage(policies ...policy.Member) int {
	const records = 200
	ctx, cancel := context.WithTimeout(r.Context(), 3*time.Minute)
	defer cancel()
	name := fmt.Sprint("backoff-", len(policies))
	_, err := r.cluster.CreateTopic(ctx, name, 1)
	r.check(err)
	r.check(r.cluster.ShareGroup(ctx, name, map[string]string{"share.record.lock.duration.ms": "30000", "share.heartbeat.interval.ms": "1000"}))
	r.check(r.cluster.Produce(ctx, name, 1, records))
	chain, err := policy.NewChain(policies...)
	r.check(err)
	p, err := inprocess.Start([]string{r.cluster.Bootstrap()}, r.TempDir(), chain)
	r.check(err)
	defer p.Stop()
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.Bootstrap), kgo.ConsumeTopics(name), kgo.ShareGroup(name), kgo.ShareMaxRecords(10), kgo.FetchMaxWait(100*time.Millisecond))
	r.check(err)
	defer cl.Close()
	var began time.Time
	for done := map[int64]bool{}; ; r.check(ctx.Err()) {
		poll, stop := context.WithTimeout(ctx, 200*time.Millisecond)
		batch := cl.PollFetches(poll).Records()
		stop()
		for _, record := range batch {
			if began.IsZero() {
				began = time.Now()
			}
			if time.Since(began) < 5*time.Second {
				record.Ack(kgo.AckRelease)
			} else {
				record.Ack(kgo.AckAccept)
				done[record.Offset] = true
			}
		}
		if len(batch) == 0 && !began.IsZero() {
			if lag, err := r.cluster.ShareLag(ctx, name, name, 1); err == nil && lag == 0 {
				return records - len(done)
			}
		}
	}
}
