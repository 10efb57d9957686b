package audit

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

func variedOutcomes(t *testing.T) []*policy.Outcome {
	again := accept(t, 7)
	again.Request.Held[0].Acquired[0].DeliveryCount = 3
	all := append(goldenOutcomes(t), again, both(four(t, 0)), claimed(accept(t, 8)))
	for n := 1; n < 200; n++ { // from one line to several, and on to large requests
		b := randomAlternating(n)
		b.FirstOffset, b.LastOffset = b.FirstOffset+1<<40, b.LastOffset+1<<40
		all = append(all, answered(share(t, orders(0, b)), row(ordersID, 0, 0)))
	}
	return all
}

// Lines are the same with and without an intent, whatever changes while their requests wait.
func TestDraftsChangeNoLine(t *testing.T) {
	for _, changes := range []string{"nothing", "topic", "limit", "decision"} {
		log := func(dir string) []string {
			var out buffer
			var late atomic.Bool
			a := start(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: &out}},
				TopicName:      func(codec.UUID) (string, bool) { return "orders", changes != "topic" || late.Load() },
				DeliveryLimits: &policy.DeliveryLimits{Broker: func(string) (int, bool) { return 9, changes != "limit" || late.Load() }}})
			all := slices.DeleteFunc(variedOutcomes(t), func(o *policy.Outcome) bool { return o.Kind != policy.Acknowledgement })
			for _, o := range all {
				intend(a, o)
			}
			late.Store(true)
			for _, o := range all {
				if changes == "decision" {
					o.Withhold("audit", errors.New("another journal is full"))
				}
				a.Observe(o)
			}
			stop(t, a)
			return out.lines()
		}
		got := log(t.TempDir())
		for i, want := range log("") {
			if got[i] != want {
				t.Fatalf("%s changes: line %d is\n%s\nwant\n%s", changes, i+1, got[i], want)
			}
		}
	}
}

// Without a sink, connections and the writer both count.
func TestCountsNeedNoSink(t *testing.T) {
	count := func(sinks ...Sink) (all []float64) {
		reg := prometheus.NewRegistry()
		a := start(t, Config{Sinks: sinks, Registerer: reg})
		var conns sync.WaitGroup
		for range 4 {
			outcomes := variedOutcomes(t)
			conns.Go(func() {
				for _, o := range outcomes {
					a.Observe(o)
				}
			})
		}
		conns.Wait()
		stop(t, a)
		for _, name := range []string{"share_acks", "share_ack_errors", "share_anomalies", "policy_edits"} {
			n, sum := seriesOf(t, reg, "ackproxy_"+name+"_total")
			all = append(all, float64(n), sum)
		}
		return all
	}
	if got, want := count(), count(Sink{Type: Writer, W: discard{}}); !slices.Equal(got, want) || slices.Contains(want, 0) {
		t.Errorf("series and sums: %v, with a sink %v", got, want)
	}
}
