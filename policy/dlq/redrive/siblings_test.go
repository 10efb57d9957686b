package redrive

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// putWithBrokersCopies fails the records 0, 3 and 6, each with a message and a tenant of its own.
func (r *purgeRig) putWithBrokersCopies() {
	for n, name := range []string{"tax", "database", "address"} {
		own := dead(3*n, func(l *letter.Letter) {
			l.Message = name
			l.Source.Headers = []policy.RecordHeader{{Key: "tenant", Value: []byte(name)}}
		})
		copied := brokerLetter("billing", 3*n)
		copied.Key, copied.Value = own.Key, own.Value
		copied.Headers = append(copied.Headers, kgo.RecordHeader{Key: "__dlq.errors.message", Value: []byte("Offset rejected")})
		if n == 1 {
			own, copied = copied, own
		}
		r.put(own, copied)
	}
}

func TestExcludedFailureIsNotSelectedByTheBrokersCopy(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.putWithBrokersCopies()

	r.discard("message!=tax", "message!=database")
	if result := r.replay("message!=database"); result.Redriven != 1 {
		t.Errorf("got %+v, want only the first record replayed", result)
	}
	if got := r.stateByRecord(); got[0] != stateReplayed || got[3] != stateOpen || got[6] != stateDiscarded {
		t.Errorf("got the states %v", got)
	}
}

func TestPurgeTakesTheBrokersCopyOfAMatchingLetter(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.putWithBrokersCopies()
	r.discard()

	for term, want := range map[string]int64{"header.tenant=tax": 2, "message=database": 2} {
		if result := r.purge(term); result.Deleted != want || result.Unchecked != 0 {
			t.Errorf("%s: got %+v, want %d deleted, and none unchecked", term, result, want)
		}
	}
	if result := r.purge("payload=full"); result.Deleted != 1 {
		t.Errorf("got %+v, want only ackproxy's dead letter deleted", result)
	}
}
