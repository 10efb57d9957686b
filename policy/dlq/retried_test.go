package dlq

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

func TestRetriedRejectsDoNotOpenTheBreaker(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"breaker": map[string]any{"rate": 1, "window": "1m", "open": "pass"}})
	r.keep(10)
	q := r.request(1, reject(0, 1))
	retried := policy.Piece{
		Last:      999,
		Asked:     policy.Reject,
		Forwarded: policy.Release,
		Policy:    "rules",
		Reason:    "rule retry",
	}

	r.policy.Observe(&policy.Outcome{
		Request: *q,
		Reply:   policy.Reply{Partitions: []policy.PartitionResult{{TopicID: r.topic, Partition: 1}}},
		Decision: &policy.Decision{
			Partitions: []policy.Decided{{TopicID: r.topic, Index: 1, Pieces: []policy.Piece{retried}}},
		},
	})

	if v := r.decide(q); !hasProduced(v, 2) {
		t.Errorf("verdict %+v, want two letters", v)
	}
}
