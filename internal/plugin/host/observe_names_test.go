package host

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func TestOutcomesWaitForTopicNames(t *testing.T) {
	t.Parallel()
	const knownAtLook = 5 // more looks than an outcome takes without a wait
	knownID := codec.UUID{2}
	future := time.Now().Add(time.Hour) // the wait does not end by time, however busy the machine is
	for _, c := range []struct {
		name     string
		answered time.Time
		code     int16
		queued   int
		decided  bool
		want     string
	}{
		{name: "the name comes", answered: future, code: kerr.ShareSessionNotFound.Code, want: "orders"},
		{name: "the name comes after a decision", answered: future, decided: true, want: "orders"},
		{name: "the time is over", answered: time.Now().Add(-topicNameTimeout)},
		{name: "the client may not use the topic", answered: future, code: kerr.TopicAuthorizationFailed.Code},
		{name: "the queue fills", answered: future, queued: maxOutcomes / 4},
	} {
		looks := 0
		v := &outcomeStream{
			outcomeQueue: newOutcomeQueue(),
			capabilities: capabilities{maxMessageBytes: 1 << 20},
			batch:        &policyv1.ObserveRequest{},
		}

		v.topicName = func(id codec.UUID) (string, bool) {
			if id == knownID {
				return "mail", true
			}
			looks++
			if looks < knownAtLook {
				return "", false
			}
			return "orders", true
		}

		for range c.queued {
			v.queue <- queued{}
		}

		partition := codec.AckPartition{}
		partition.Batches.Append(codec.AckBatch{Types: []byte{1}})
		o := &policy.Outcome{Reply: policy.Reply{Received: c.answered, ErrorCode: c.code}}
		decision := new(policy.Decision)
		for _, id := range []codec.UUID{knownID, {3}} {
			topic := codec.AckTopic{TopicID: id}
			topic.Partitions.Append(codec.AckPartition{PartitionIndex: 1}) // acknowledges nothing
			topic.Partitions.Append(partition)
			o.Request.Topics.Append(topic)
			decision.Partitions = append(decision.Partitions, policy.Decided{TopicID: id})
		}
		if c.decided {
			o.Decision = decision
		}

		if err := v.addToBatch(queued{outcome: o}); err != nil {
			t.Fatal(err)
		}

		var got string
		if sent := v.batch.Outcomes[0]; c.decided {
			got = sent.Decision.Partitions[1].Topic
		} else {
			got = sent.Request.Partitions[len(sent.Request.Partitions)-1].Topic
		}
		if got != c.want {
			t.Errorf("%s: the last topic is %q, want %q", c.name, got, c.want)
		}
	}
}
