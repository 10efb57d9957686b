package dlq

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// Without a spool, nothing else tells an operator that the topic is missing, or that records are gone.
func TestLogSaysWhatBecomesOfRejects(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"topic": "dlq.missing", "on_failure": []string{"release", "withhold"}})
	r.keep(2)
	r.decide(r.request(1, reject(0, 0)))
	last := r.request(5, reject(1, 1))
	r.decide(last)
	r.policy.Lapsed(&policy.Lapse{
		Why: policy.ConnectionClosed,
		Delivery: policy.Delivery{Group: "g1", Topic: "orders", TopicID: r.topic, Partition: 1,
			Acquired: []policy.Acquisition{{First: 1, Last: 1, DeliveryCount: 5, Dense: true}}},
	})

	for _, want := range []string{
		"dead letters cannot be written (UNKNOWN_TOPIC_OR_PARTITION), so rejected records are released",
		"are withheld, which also holds up other records",
		"dead letters wait in memory",
	} {
		testkit.Eventually(t, want, func() bool { return r.notices.has(want) })
	}

	r.policy.Close()
	if want := "the broker has archived records that have no dead letter"; !r.notices.has(want) {
		t.Errorf("got the messages %q after Close, want %q", r.notices.all, want)
	}
}
