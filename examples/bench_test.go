//go:build unix

package examples

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/plugin"
	"github.com/ackproxy/ackproxy/policy"
)

// again is the example policy, running in the process of the benchmark.
type again struct{ Topic string }

func (p *again) Name() string          { return "again" }
func (p *again) Traits() policy.Traits { return policy.Traits{} }

func (p *again) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for _, partition := range r.Partitions {
		ranges := partition.Ranges
		for _, seen := range partition.Acquired {
			for ranges[0].Last < seen.First {
				ranges = ranges[1:]
			}
			if partition.Topic == p.Topic && ranges[0].Type == policy.Reject && seen.DeliveryCount < 7 {
				v.Edits = append(v.Edits, policy.Edit{TopicID: partition.TopicID, Partition: partition.Index, First: seen.First, Last: seen.Last, Type: policy.Release})
			}
		}
	}
	return v, nil
}

// BenchmarkDecision measures how long a share request waits for one decision: of a policy in the same process, of a Go plugin, and of a Python plugin.
func BenchmarkDecision(b *testing.B) {
	b.Run("go", func(b *testing.B) { measure(b, start(b, plugin.Go(b))) })
	b.Run("python", func(b *testing.B) { measure(b, start(b, plugin.Python(b))) })
	b.Run("in-process", func(b *testing.B) {
		p := &again{}
		if err := json.Unmarshal([]byte(`{"topic": "orders"}`), p); err != nil {
			b.Fatal(err)
		}
		measure(b, p)
	})
}

func measure(b *testing.B, p policy.Policy) {
	ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
	defer cancel()
	r := request()
	b.ReportAllocs()
	for b.Loop() {
		if v, err := p.Decide(ctx, r); err != nil || len(v.Edits) != 2 {
			b.Fatal(v, err)
		}
	}
}
