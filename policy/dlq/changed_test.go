package dlq

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

func TestRenewWithoutALetterStaysARenew(t *testing.T) {
	t.Parallel()
	for _, choice := range [][]string{{"release", "withhold"}, {"withhold"}, {"forward"}, {"close"}} {
		r := newRig(t)
		r.start(map[string]any{"unavailable": "on_failure", "on_failure": choice})
		r.keep(2)
		q := r.request(1, reject(0, 2))
		q.Partitions[0].Changed = []policy.Piece{{First: 1, Last: 2, Asked: policy.Renew, Forwarded: policy.Reject}}
		v := r.decide(q)
		if len(v.Edits) != 1 || v.Edits[0].First != 2 || v.Edits[0].Type != policy.Renew ||
			v.Close != policy.CloseNever {
			t.Errorf("%s: got verdict %+v, want one edit that renews offset 2, and no close", choice, v)
		}
	}
}

// The earlier policy has taken the limit to be higher.
func TestRetriedRejectAtTheLimitGetsItsLetter(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"on": []string{"reject"}})
	r.keep(3)
	q := r.request(5, policy.Range{Last: 2, Type: policy.Release})
	q.Partitions[0].Changed = []policy.Piece{{First: 1, Last: 1, Asked: policy.Reject, Forwarded: policy.Release}}
	if v := r.decide(q); len(v.DeadLetters) != 1 || v.DeadLetters[0].First != 1 || v.DeadLetters[0].Last != 1 {
		t.Errorf("verdict: got %+v, want a dead letter for offset 1 only", v)
	}
}
