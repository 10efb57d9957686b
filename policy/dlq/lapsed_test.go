package dlq

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

func value(c prometheus.Counter) float64 {
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		return -1
	}
	return m.GetCounter().GetValue()
}

// lapse returns the end of a lease for one offset of partition 1, which was delivered for the count-th time.
func (r *rig) lapse(offset int64, count int16) *policy.Lapse {
	now := r.now()
	return &policy.Lapse{
		Delivery: policy.Delivery{
			Group:     "g1",
			Member:    "m1",
			TopicID:   r.topic,
			Topic:     "orders",
			Partition: 1,
			Records:   r.kept,
			Acquired: []policy.Acquisition{
				{
					First:         offset,
					Last:          offset,
					DeliveryCount: count,
					Acquired:      now,
					LockUntil:     now.Add(30 * time.Second),
				},
			},
		},
	}
}

// answered returns the outcome of an acknowledgement of one offset.
func (r *rig) answered(offset int64, kind int8, code int16, now time.Time) *policy.Outcome {
	return &policy.Outcome{Request: policy.Request{GroupID: []byte("g1")},
		Decision: &policy.Decision{Partitions: []policy.Decided{{TopicID: r.topic, Index: 1,
			Pieces: []policy.Piece{{First: offset, Last: offset, Asked: kind, Forwarded: kind}}}}},
		Reply: policy.Reply{State: policy.Answered, Received: now, LockTimeoutMs: 30000,
			Partitions: []policy.PartitionResult{{TopicID: r.topic, Partition: 1, ErrorCode: code}}}}
}

// TestLapsedAtTheLimit: a record without an acknowledgement is lost only if this was its last delivery.
func TestLapsedAtTheLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": true, "on_failure": []string{"spool", "withhold"}})
	r.keep(9)
	again := r.lapse(0, 5)
	again.Why = policy.Redelivered
	r.policy.Lapsed(again)
	again.Why = policy.LeaderChanged
	r.policy.Lapsed(again)
	refused := r.lapse(0, 5)
	refused.Acquired[0].Forwarded = policy.Reject // it has its dead letter, although the broker refused the Reject
	r.policy.Lapsed(refused)

	run := r.lapse(6, 5)
	run.Acquired[0].Last = 8
	r.policy.Lapsed(run)

	for offset, count := range []int16{1, 5, 4, 5, 6} {
		r.policy.Lapsed(r.lapse(int64(offset), count))
	}

	for _, l := range r.letters("dlq.orders", 6) {
		if header(l, "ackproxy.dlq.reason") != "lock_expired_at_limit" || header(l, "h") != "orig" ||
			header(l, "ackproxy.api") != "(none)" || header(l, "__dlq.errors.offset") == "0" {
			t.Errorf("headers: got %v, want lock_expired_at_limit, the original header, no API, and an offset above 0",
				l.Headers)
		}
	}

	if n := value(r.policy.metrics.lostWithoutDLQ); n != 0 {
		t.Errorf("lost records: got %v, want 0", n)
	}
}

// The former leader archives a last delivery if nobody fetches from the new one in time.
func TestLapsedBeforeTheNewLeaderDelivers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"infer": true, "on_failure": []string{"spool", "withhold"}})
	r.keep(4)
	for offset, a := range []policy.Acquisition{
		{DeliveryCount: 4},
		{DeliveryCount: 5, Forwarded: policy.Accept},
		{DeliveryCount: 5, Forwarded: policy.Renew},
		{DeliveryCount: 5},
	} {
		l := r.lapse(int64(offset), a.DeliveryCount)
		l.Why = policy.LeaderChanged
		l.NewLeaderUnseen = true
		l.Acquired[0].Forwarded = a.Forwarded
		r.policy.Lapsed(l)
	}

	for _, l := range r.letters("dlq.orders", 2) {
		if offset := header(l, "__dlq.errors.offset"); offset != "2" && offset != "3" {
			t.Errorf("offset %s has a dead letter, want only 2 and 3", offset)
		}
	}
}

// TestLostWithoutDeadLetter: records count as lost if there is no dead letter, whether none is configured or none could
// be written under forward.
func TestLostWithoutDeadLetter(t *testing.T) {
	t.Parallel()
	for _, infer := range []bool{false, true} {
		r := newRig(t)
		r.down(kerr.TopicAuthorizationFailed)
		r.start(map[string]any{"infer": infer, "on_failure": []string{"forward"}, "source": r.address()})

		if !infer {
			restarted := r.lapse(3, 5) // nobody knows whether it is lost
			restarted.Why = policy.BrokerClosed
			r.policy.Lapsed(restarted)
			restarted.Why = policy.LeaderChanged
			restarted.NewLeaderUnseen = true
			r.policy.Lapsed(restarted)
		}

		run := r.lapse(0, 5)
		run.Acquired[0].Last = 2
		r.policy.Lapsed(run)
		testkit.Eventually(t, "three are lost", func() bool { return value(r.policy.metrics.lostWithoutDLQ) == 3 })
	}
}

// TestLapsedOfUnknownTopic: the policy asks the source for the topic's name, and knows the group's own limit before a
// record reaches it.
func TestLapsedOfUnknownTopic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(1, kgo.NoCompression())
	r.start(map[string]any{"infer": true, "source": r.address()})
	l := r.lapse(0, 5)
	l.Topic, l.Records = "", nil
	r.policy.Delivered(&l.Delivery)
	testkit.Eventually(t, "the group's settings are looked for", func() bool { return r.policy.groups.Len() == 1 })
	r.policy.Lapsed(l)

	if l := r.letters("dlq.orders", 1)[0]; header(l, "__dlq.errors.topic") != "orders" ||
		header(l, "ackproxy.payload") != "refetched" {
		t.Errorf("headers: got %v, want topic orders and a refetched payload", l.Headers)
	}
}

// TestInferredIntoSpool: a dead letter that the cluster did not accept in time counts as spooled.
func TestInferredIntoSpool(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	up := ways["silent"](r)
	r.start(map[string]any{"infer": true, "on_failure": []string{"spool", "withhold"}, "budget": "50ms"})
	r.keep(1)
	r.policy.Lapsed(r.lapse(0, 5))
	testkit.Eventually(t, "the letter is spooled", func() bool {
		return value(r.policy.metrics.offsetsByState[stateSpooled]) == 1
	})

	if got := value(r.policy.metrics.offsetsByState[stateForwarded]); got != 0 {
		t.Errorf("forwarded offsets: got %v, want 0", got)
	}

	up()
	r.distinct("dlq.orders", 1)
}

// TestInferredWithoutSpool: a missing topic is created, and a payload that the topic would not accept is removed.
func TestInferredWithoutSpool(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{
		"infer":      true,
		"source":     r.address(),
		"on_failure": []string{"withhold"},
		"topic":      "dlq.made",
		"create":     map[string]any{"replication": 1},
		"max_record": "64KiB",
	})

	r.keep(1)
	r.kept[1] = policy.Record{Offset: 1, Value: incompressible(1 << 20)} // larger than max_record
	for offset := range int64(2) {
		r.policy.Lapsed(r.lapse(offset, 5))
	}

	testkit.Eventually(t, "both are produced", func() bool {
		return value(r.policy.metrics.offsetsByState[stateProduced]) == 2
	})

	payloads := map[string]string{}
	for _, l := range r.letters("dlq.made", 2) {
		payloads[header(l, "__dlq.errors.offset")] = header(l, "ackproxy.payload")
	}

	if payloads["0"] != "full" || payloads["1"] != "unavailable" {
		t.Errorf("payloads by offset: got %v, want 0 full and 1 unavailable", payloads)
	}
}

func TestVerdicts(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	o := r.answered(0, policy.Reject, 0, time.Now())
	r.policy.Observe(o)
	o.Reply.Partitions[0].ErrorCode = 121
	r.policy.Observe(o)
	o.Reply.State = policy.Lost
	o.Decision.Partitions[0].Pieces[0].Last = 4
	r.policy.Observe(o)
	o.Decision.Close = policy.CloseBefore // nothing was forwarded
	r.policy.Observe(o)

	for verdict, want := range map[string]float64{
		brokerResultAccepted: 1,
		brokerResultRefused:  1,
		brokerResultUnknown:  5,
	} {
		if got := value(r.policy.metrics.verdicts.WithLabelValues(verdict)); got != want {
			t.Errorf("verdicts_total{%s}: got %v, want %v", verdict, got, want)
		}
	}
}
