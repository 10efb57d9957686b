package dlq

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestMany: many connections reject records, the cluster fails one request in three, and there is memory for only a few
// dead letters. Each forwarded Reject has its dead letter, with the payload.
func TestMany(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	turn := 0
	r.cluster.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Produce},
		Err:   kerr.NotEnoughReplicas,
		Count: -1,
		When: func(kmsg.Request) bool {
			turn++
			return turn%3 == 0
		},
	})

	r.start(map[string]any{
		"memory":     "1MiB",
		"max_record": "128KiB",
		"budget":     "200ms",
		"create":     map[string]any{"replication": 1},
	})

	const connections, each, size = 16, 8, 50 << 10
	value := incompressible(size)
	for o := range int64(connections * each) {
		r.kept[o] = policy.Record{Offset: o, Value: append([]byte{byte(o)}, value...)}
	}

	// Without a deadline, a decision allows the spool only two seconds.
	ctx, cancel := context.WithTimeout(t.Context(), 2*testkit.Patience)
	defer cancel()

	var rejecting sync.WaitGroup
	for c := range int64(connections) {
		rejecting.Go(func() {
			for i := range int64(each / 4) {
				first := c*each + 4*i
				if v, err := r.policy.Decide(ctx, r.request(1, reject(first, first+3))); err != nil ||
					len(v.Edits) > 0 {
					t.Errorf("Decide: got %+v, %v; want no edits and no error", v, err)
				}
			}
		})
	}

	rejecting.Wait()
	got := r.distinct("dlq.orders", connections*each)
	if len(got) != connections*each {
		t.Errorf("dead letters: got %d, want %d", len(got), connections*each)
	}

	testkit.Eventually(t, "the spool is empty", func() bool { return len(r.spool()) == 0 })
	r.empty()
}

// TestCloseWhileDeciding: Close ends decisions at once, and the rejected records are withheld or spooled.
func TestCloseWhileDeciding(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		return nil, nil, true // never answered
	})

	r.start(map[string]any{"budget": "10s"})
	r.keep(1)
	verdicts := make(chan policy.Verdict)
	go func() {
		v, _ := r.policy.Decide(context.Background(), r.request(5, reject(0, 0)))
		verdicts <- v
	}()

	testkit.Eventually(t, "a letter is under way", func() bool { return r.policy.memory.Used() > 0 })
	if err := r.policy.Close(); err != nil {
		t.Fatal(err)
	}
	if v := <-verdicts; len(v.Edits) == 0 && len(r.spool()) != 1 {
		t.Errorf("verdict: got %+v, want an edit or a spooled dead letter", v)
	}
}

// TestClientGone: a decision ends with its context.
func TestClientGone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.down(kerr.NotEnoughReplicas)
	r.start(map[string]any{"budget": "1m"})
	r.keep(1)
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(50*time.Millisecond, cancel)
	q := r.request(5, reject(0, 0))
	q.Partitions[0].Acquired[0].LockUntil = time.Now().Add(time.Hour)

	if v, err := r.policy.Decide(ctx, q); err != nil || len(v.Edits) == 0 && len(r.spool()) == 0 {
		t.Errorf("Decide: got %+v, %v; want an edit or a spooled dead letter", v, err)
	}
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	config := []byte(`{"cluster": {"bootstrap": ["127.0.0.1:1"]}}`)
	deps := Deps{StateDir: t.TempDir(), Metrics: registry}

	p, err := New(t.Context(), "dlq", config, deps)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := New(t.Context(), "dlq", config, deps); err == nil {
		t.Error("New accepted a second policy with the same name, want an error")
	}

	other, err := New(t.Context(), "other", config, deps)
	if err != nil {
		t.Fatal(err)
	}

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	var names []string
	for _, f := range families {
		names = append(names, f.GetName())
		if n := len(f.GetMetric()); n%2 != 0 {
			t.Errorf("%s has %d series for two policies, want an even number", f.GetName(), n)
		}
	}

	for _, want := range []string{"offsets_total", "spool_bytes", "spool_refused", "spool_refused_bytes",
		"spool_usable", "lost_without_dlq_total", "breakers_open"} {
		if !slices.Contains(names, "ackproxy_dlq_"+want) {
			t.Errorf("metric %s is missing from %v", want, names)
		}
	}

	for _, one := range []*Policy{p, other} {
		if err := one.Close(); err != nil {
			t.Error(err)
		}
	}

	if families, err := registry.Gather(); err != nil || len(families) > 0 {
		t.Errorf("remaining metric families: got %d, %v; want none", len(families), err)
	}
}
