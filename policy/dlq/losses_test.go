package dlq

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// Four last deliveries expire. The member releases one late and rejects another, so only two records are lost.
func TestLateAcknowledgementIsNoLoss(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(4)
	expired := r.lapse(0, 5)
	expired.Acquired[0].Last = 3
	expired.Client = &policy.Client{}
	r.policy.lateAckTime = time.Hour
	r.policy.Lapsed(expired)
	testkit.Eventually(t, "the loss waits", r.policy.losses.busy)
	r.decide(r.request(5, release(1, 1), reject(2, 2)))
	r.letters("dlq.orders", 2)
	if n := value(r.policy.metrics.lostWithout); n != 0 {
		t.Errorf("%v are lost while a late acknowledgement can come", n)
	}
	r.policy.tasks.End() // ends the wait
	testkit.Eventually(t, "the loss is counted", func() bool { return !r.policy.losses.busy() })
	if n := value(r.policy.metrics.lostWithout); n != 2 {
		t.Errorf("%v are lost", n)
	}
}

func TestLossIsCountedWhenItIsDue(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(1)
	expired := r.lapse(0, 5)
	expired.Client = &policy.Client{}
	r.policy.lateAckTime = 50 * time.Millisecond
	r.policy.Lapsed(expired)
	testkit.Eventually(t, "one is lost", func() bool { return value(r.policy.metrics.lostWithout) == 1 })
}
