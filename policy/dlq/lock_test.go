package dlq

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

func TestTimes(t *testing.T) {
	t.Parallel()
	const ms, s = time.Millisecond, time.Second
	for _, c := range []struct {
		left          time.Duration // remaining time of the lock
		modes         string
		count         int16
		kind          int8
		produce, late time.Duration
	}{
		{30 * s, "spool release withhold", 1, policy.Reject, 2 * s, 13 * s},
		{6 * s, "spool release withhold", 1, policy.Reject, 1500 * ms, 1500 * ms},
		{800 * ms, "spool release withhold", 1, policy.Reject, 200 * ms, 200 * ms},
		// it is withheld, and will be delivered again
		{800 * ms, "spool withhold", 4, policy.Reject, 200 * ms, 200 * ms},
		{100 * ms, "spool release withhold", 1, policy.Reject, 50 * ms, 50 * ms},
		{0, "spool release withhold", 1, policy.Reject, 50 * ms, 50 * ms},
		// lost if the spool does not accept it
		{800 * ms, "spool release withhold", 5, policy.Reject, 200 * ms, unlimitedTimeout},
		{800 * ms, "spool release withhold", 0, policy.Reject, 200 * ms, unlimitedTimeout}, // possibly lost
		{800 * ms, "spool withhold", 5, policy.Release, 200 * ms, unlimitedTimeout},
		{800 * ms, "spool forward", 1, policy.Reject, 200 * ms, unlimitedTimeout},
		{800 * ms, "release withhold", 1, policy.Reject, 200 * ms, 0},
		{800 * ms, "release withhold", 5, policy.Reject, 2 * s, 0}, // lost if it is not produced
		{0, "forward", 1, policy.Reject, 2 * s, 0},
	} {
		r := newRig(t)
		r.start(map[string]any{"budget": "2s", "on_failure": strings.Fields(c.modes)})
		now := time.Now()
		r.policy.deps.Now = func() time.Time { return now }
		it := &deadLetterItem{ackType: c.kind, deliveryCount: c.count, lockExpiresAt: now.Add(c.left)}

		w := &writeJob{
			policy:     r.policy,
			request:    &policy.Request{},
			partitions: []partitionItems{{items: []*deadLetterItem{it}}},
			group:      r.policy.groups.Current("g1"),
		}

		if produce, late := w.computeTimeouts(); produce != c.produce || late != c.late {
			t.Errorf("%+v: got timeouts %v and %v, want %v and %v", c, produce, late, c.produce, c.late)
		}
		r.policy.Close()
	}
}

// TestSourceDoesNotAnswerInTime: the source does not answer. The records that are accepted in the same request must
// still be in time.
func TestSourceDoesNotAnswerInTime(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(3, kgo.NoCompression())
	r.cluster.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		return nil, nil, true // handled without a response
	})

	r.start(map[string]any{"source": r.address(), "budget": "2s"})
	r.policy.groups.Get(t.Context(), "g1")                       // the settings were read
	for _, other := range []time.Duration{0, 20 * time.Second} { // additional lock time of the rejected record
		until := time.Now().Add(2 * time.Second)
		q := r.request(1, accept(0, 0), reject(1, 1))
		q.Partitions[0].Acquired = []policy.Acquisition{{First: 0, Last: 0, DeliveryCount: 1, LockUntil: until},
			{First: 1, Last: 1, DeliveryCount: 1, LockUntil: until.Add(other)}}
		v := r.decide(q)
		if left := time.Until(until); left <= 0 {
			t.Errorf("remaining lock after the decision: got %v, want more than 0; verdict %+v", left, v)
		}
	}
}

// TestExpiredLock: the dead letter is written even if the lock has already run out, if that is quick.
func TestExpiredLock(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"on_failure": []string{"release", "withhold"}})
	r.keep(2)
	r.decide(r.request(1, reject(0, 0))) // opens the connection
	testkit.Eventually(t, "a letter", func() bool {
		q := r.request(1, reject(1, 1))
		q.Partitions[0].Acquired[0].LockUntil = time.Now().Add(-time.Second)
		return hasProduced(r.decide(q), 1)
	})
}

// TestLastDeliveryBeforeTheLock: if a record would be lost without its dead letter, the policy waits for it longer than
// for others.
func TestLastDeliveryBeforeTheLock(t *testing.T) {
	t.Parallel()
	// Both outages end after the lock, and within the budget. A busy machine must not wait out the first by accident.
	for count, outage := range map[int16]time.Duration{1: patientBudget / 2, 5: 500 * time.Millisecond} {
		r := newRig(t)
		up := r.down(kerr.NotEnoughReplicas)
		r.start(map[string]any{"on_failure": []string{"release", "withhold"}})
		r.keep(1)
		q := r.request(count, reject(0, 0))
		q.Partitions[0].Acquired[0].LockUntil = time.Now().Add(400 * time.Millisecond)
		end := time.AfterFunc(outage, up)
		if v := r.decide(q); hasProduced(v, 1) != (count == 5) {
			t.Errorf("delivery %d: got verdict %+v, want a produced dead letter only for delivery 5", count, v)
		}
		end.Stop()
	}
}
