package host

import (
	"encoding/json"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

func TestWriterOfDeadLettersMustDecide(t *testing.T) {
	t.Parallel()
	for _, decides := range []bool{false, true} {
		_, err := parseCapabilities(&policyv1.ConfigureResponse{Observes: true, Decides: decides, WritesDeadLetters: true})
		if isAccepted := err == nil; isAccepted != decides {
			t.Errorf("decides=%v: got the error %v, want one only without decisions", decides, err)
		}
	}
}

func TestWriterOfDeadLettersSeesReleasesAtTheLimit(t *testing.T) {
	t.Parallel()
	chains := map[bool]*policy.Chain{}
	for _, isWriter := range []bool{false, true} {
		s := spec(t, "interested", nil)
		s.Config, _ = json.Marshal(&interested{Wants: sdk.Interests{AckTypes: []int8{policy.Reject}}, IsWriter: isWriter})
		p := start(t, s)

		var err error
		if chains[isWriter], err = policy.NewChain(policy.Member{Policy: p, Filter: p}); err != nil {
			t.Fatal(err)
		}
	}

	known := policy.DeliveryLimit{Count: 3, Source: policy.LimitFromBroker}
	assumed := policy.DeliveryLimit{Count: 5, Source: policy.LimitAssumed}
	for _, c := range []struct {
		isWriter      bool
		ackType       int8
		deliveryCount int16
		limit         policy.DeliveryLimit
		want          bool
	}{
		{true, policy.Release, 3, known, true},
		{true, policy.Release, 2, known, false},
		{true, policy.Release, 2, assumed, true},
		{true, policy.Release, 1, assumed, false},
		{true, policy.Accept, 3, known, false},
		{false, policy.Release, 3, known, false},
	} {
		var partition codec.AckPartition
		partition.Batches.Append(codec.AckBatch{Types: []byte{byte(c.ackType)}})
		topic := codec.AckTopic{TopicID: topicID}
		topic.Partitions.Append(partition)
		r := &policy.Request{DeliveryLimit: c.limit}
		r.Topics.Append(topic)
		r.Held = []policy.Held{{TopicID: topicID, Acquired: []policy.Acquisition{{DeliveryCount: c.deliveryCount}}}}

		step := chains[c.isWriter].Decide(t.Context(), r, nil).Trail[0]
		if hasDecided := step.Reason != ""; hasDecided != c.want || step.Err != nil {
			t.Errorf("%+v: the plugin has decided: got %v and the error %v, want %v", c, hasDecided, step.Err, c.want)
		}
	}
}
