package dlq

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

func TestMoreThanMaxLetters(t *testing.T) {
	t.Parallel()
	for _, result := range []string{"produced", "spooled"} {
		r := newRig(t)
		if result == "spooled" {
			r.down(kerr.NotEnoughReplicas)
			r.config["budget"] = "100ms"
		}

		r.start(map[string]any{"max_letters": 10})
		r.keep(25)

		v := r.decide(inTwoPartitions(r.request(5, reject(0, 24))))
		if n := value(r.policy.metrics.offsetsByState[stateProduced]) +
			value(r.policy.metrics.offsetsByState[stateSpooled]); n != 50 {
			t.Errorf("counted dead letters: got %v, want 50", n)
		}
		if results(v) != "50 "+result || len(v.DeadLetters) != 2 || v.DeadLetters[1].Last != 24 {
			t.Fatalf("verdict: got %+v, want 50 %s in two ranges, the second up to offset 24", v, result)
		}
		if result == "produced" {
			r.letters("dlq.orders", 50)
		} else if n := len(r.spool()); n != 50 {
			t.Errorf("spooled dead letters: got %d, want 50", n)
		}
	}
}

// The client repeats a withheld acknowledgement, or the records are delivered again.
func TestRetrySkipsWrittenLetters(t *testing.T) {
	t.Parallel()
	for _, delivery := range []int16{1, 2} {
		r := newRig(t)
		r.start(map[string]any{"unavailable": "on_failure", "on_failure": []string{"withhold"}})
		r.keep(15)

		v := r.decide(inTwoPartitions(r.request(1, reject(0, 24))))
		if results(v) != "30 produced, withheld, withheld" {
			t.Fatalf("verdict: got %+v, want 30 produced and both partitions withheld", v)
		}
		if n := value(r.policy.metrics.offsetsByState[stateWithheld]); n != 20 {
			t.Errorf("records that are counted as withheld: got %v, want 20", n)
		}

		r.keep(25)
		if v := r.decide(inTwoPartitions(r.request(delivery, reject(0, 24)))); len(v.Edits) > 0 || !hasProduced(v, 20) {
			t.Fatalf("verdict: got %+v, want no edits and 20 produced dead letters", v)
		}

		r.letters("dlq.orders", 50)
		r.ahead.Add(int64(time.Hour))
		if v := r.decide(r.request(1, reject(0, 24))); !hasProduced(v, 25) {
			t.Errorf("verdict after a reset: got %+v, want 25 produced dead letters", v)
		}
	}
}

func TestInferMoreThanMaxLetters(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"max_letters": 10, "infer": true})
	r.keep(25)
	expired := r.lapse(0, 5)
	expired.Acquired[0].Last = 24
	r.policy.Lapsed(expired)
	testkit.Eventually(t, "the range is handled", func() bool { return !r.policy.firstAttempts.isBusy() })

	if n := value(r.policy.metrics.lostWithoutDLQ); n != 0 {
		t.Fatalf("lost records: got %v, want 0", n)
	}
	r.distinct("dlq.orders", 25)
}

// slowRecords stands for a batch that is too large for the time of a decision.
type slowRecords struct {
	policy.Records
	from  int64
	until context.Context
}

func (s slowRecords) Record(topic codec.UUID, partition int32, offset int64) (policy.Record, error) {
	if offset >= s.from {
		<-s.until.Done()
	}
	return s.Records.Record(topic, partition, offset)
}

// Nobody repeats the request, and infer is off.
func TestLastDeliveryOutlastsItsRequest(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"max_letters": 10})
	r.keep(25)
	ctx, expire := context.WithCancel(t.Context())
	defer expire()

	q := inTwoPartitions(r.request(5, reject(0, 24)))
	q.Records = slowRecords{q.Records, 10, ctx}
	go r.policy.Decide(ctx, q)
	r.distinct("dlq.orders", 10)
	testkit.Eventually(t, "the first part", func() bool {
		return r.policy.written.lookupRange(owed.Partition{Group: string(q.GroupID), PartitionID: policy.PartitionID{
			Topic: q.Partitions[0].TopicID,
			Index: q.Partitions[0].Index,
		}}, 9, 9)[0].Value.exists
	})

	expire()
	r.distinct("dlq.orders", 50)
	r.policy.Finish()

	if v := r.decide(r.request(5, reject(0, 24))); len(v.DeadLetters)+len(v.Edits) > 0 {
		t.Errorf("verdict for a retry: got %+v, want no dead letters and no edits", v)
	}
}
