package dlq

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Four last deliveries expire. The member releases one late and rejects another, so only two records are lost.
func TestLateAcknowledgementIsNoLoss(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": false})
	r.keep(4)
	expired := r.lapse(0, 5)
	expired.Acquired[0].Last = 3
	expired.Client = &policy.Client{}
	r.policy.Lapsed(expired)
	testkit.Eventually(t, "the loss waits", func() bool { return r.policy.owed.Count(owed.Lost) == 4 })
	r.decide(r.request(5, release(1, 1), reject(2, 2)))
	r.letters("dlq.orders", 2)

	if n := value(r.policy.metrics.lostWithoutDLQ); n != 0 {
		t.Errorf("%v records count as lost without a letter, want none while a late acknowledgement can come", n)
	}

	r.policy.Close() // ends the wait
	if n := value(r.policy.metrics.lostWithoutDLQ); n != 2 {
		t.Errorf("%v records count as lost without a letter, want the 2 that got no late acknowledgement", n)
	}
}

func TestLossIsCountedWhenItIsDue(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": false})
	r.keep(1)
	expired := r.lapse(0, 5)
	expired.Client = &policy.Client{}
	r.policy.Lapsed(expired)
	r.hurryUntil("one is lost", func() bool { return value(r.policy.metrics.lostWithoutDLQ) == 1 })
}

// A slow disk takes a dead letter after its request has given up, and after the connection has closed.
func TestLateLetterIsNoLoss(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.down(kerr.NotEnoughReplicas)
	r.start(map[string]any{"budget": "500ms", "spool": map[string]any{"max_bytes": "1MiB"}})
	r.policy.deps.Ephemeral = true // so no later process takes the dead letters over

	for offset := range int64(2) {
		// so the request takes both for failed
		r.kept[offset] = policy.Record{Offset: offset, Value: make([]byte, 2<<20)}
	}

	r.decide(r.request(5, reject(0, 1)))
	closed := r.lapse(0, 5)
	closed.Why = policy.ConnectionClosed
	closed.Acquired[0].Last = 1
	r.policy.Lapsed(closed)
	testkit.Eventually(t, "the lapse is handled", func() bool { return !r.policy.firstAttempts.isBusy() })
	late := letter.Letter{Group: "g1", Topic: "orders", TopicID: r.topic, Partition: 1, Offset: 1, Payload: letter.Full}
	r.policy.onDeliveredFromSpool(&letter.Record{Topic: "dlq.orders", Headers: late.Headers(letter.KIP1191)}, false)
	r.policy.Close()

	if n := value(r.policy.metrics.lostWithoutDLQ); n != 1 {
		t.Errorf("%v records count as lost without a letter, want only the 1 whose letter has not arrived late", n)
	}
}
