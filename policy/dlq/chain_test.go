package dlq

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// rejecting is a policy that changes every Accept to a Reject.
type rejecting struct{}

func (rejecting) Name() string          { return "rejecting" }
func (rejecting) Traits() policy.Traits { return policy.Traits{} }

func (rejecting) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	p := &r.Partitions[0]
	return policy.Verdict{
		Edits: []policy.Edit{{TopicID: p.TopicID, Partition: p.Index, First: 0, Last: 9, Action: policy.Change,
			Type: policy.Reject, Reason: "the price is negative"}},
	}, nil
}

// decoded returns a request as it is before a chain prepares it.
func (r *rig) decoded(kind int8) *policy.Request {
	q := r.request(0, accept(0, 0))
	q.Partitions = nil
	partition := codec.AckPartition{PartitionIndex: 1}
	partition.Batches.Append(codec.AckBatch{FirstOffset: 4, LastOffset: 5, Types: []byte{byte(kind)}})
	topic := codec.AckTopic{TopicID: r.topic}
	topic.Partitions.Append(partition)
	q.Topics.Append(topic)
	q.Held = []policy.Held{
		{
			TopicID:   r.topic,
			Partition: 1,
			Acquired:  []policy.Acquisition{{First: 0, Last: 9, DeliveryCount: 1, Acquired: r.now()}},
		},
	}
	return q
}

// TestLittleTime: if a chain gives the policy less time than any configuration allows, the policy does what is possible
// in that time.
func TestLittleTime(t *testing.T) {
	t.Parallel()
	for _, limit := range []time.Duration{100 * time.Millisecond, 50 * time.Millisecond} {
		r := newRig(t)
		r.start(map[string]any{"on_failure": []string{"release", "withhold"}})
		r.keep(2)
		r.decide(r.request(1, reject(0, 0))) // opens the connection
		r.limit = limit
		testkit.Eventually(t, "a letter in "+limit.String(), func() bool {
			return hasProduced(r.decide(r.request(1, reject(1, 1))), 1)
		})
	}
}

// TestInAChain: the dead letter says which policy has rejected the record, and why. The chain learns of spooled
// letters, too.
func TestInAChain(t *testing.T) {
	t.Parallel()
	for name, down := range map[string]bool{"up": false, "down": true} {
		r := newRig(t)
		if down {
			r.down(kerr.NotEnoughReplicas)
			r.config["budget"] = "50ms"
		}

		r.start(nil)
		chain, err := policy.NewChain(policy.Member{Policy: rejecting{}}, policy.Member{
			Policy:    r.policy,
			OnFailure: policy.FailRespond,
			Timeout:   testkit.Patience,
		})
		if err != nil {
			t.Fatal(err)
		}

		names := func(codec.UUID) (string, bool) { return "orders", true }
		d := chain.Decide(t.Context(), r.decoded(policy.Accept), names)
		if step := d.Trail[1]; step.Err != nil ||
			down != hasSpooled(policy.Verdict{DeadLetters: d.DeadLetters}, 2) || !d.Edited() {
			t.Fatalf("%s: got step %+v, want no error, an edited decision, and 2 spooled dead letters only if the topic is down",
				name, step)
		}
		if down {
			continue
		}

		for _, l := range r.letters("dlq.orders", 2) {
			if header(l, "ackproxy.dlq.reason") != "policy" ||
				header(l, "__dlq.errors.message") != "Policy rejecting: the price is negative" {
				t.Errorf("headers: got %v, want the reason policy and that policy's message", l.Headers)
			}
		}
	}
}
