package wire

import (
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// A Go plugin finds the acknowledgements of an outcome in its decision, or else in its frame. The plugin's codec may be
// older than the frame, so such an outcome always travels with a decision.

const (
	oldestSDKVersion = 2  // of ShareFetch and ShareAcknowledge, which every released SDK reads; never raise it
	standInPolicy    = "" // no configured policy can have this name
)

func isNewerThanOldestSDK(o *policy.Outcome) bool {
	return o.Kind == policy.Acknowledgement && o.Request.APIVersion > oldestSDKVersion
}

// standInDecision returns the decision of one policy that changes nothing.
func standInDecision(r *policy.Request) (*policyv1.Decision, error) {
	asked, err := policy.Asked(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, ErrTooLarge)
	}
	return decisionToProto(&policy.Decision{Partitions: asked, Trail: []policy.Step{{Policy: standInPolicy}}})
}

// restoreFromDecision fills in Request.Topics if the frame was too new, and removes a stand-in decision.
func restoreFromDecision(o *policy.Outcome) {
	if !isNewerThanOldestSDK(o) {
		return
	}

	if o.Request.Topics.Len() == 0 {
		for _, decided := range o.Decision.Partitions {
			topic := codec.AckTopic{TopicID: decided.TopicID}
			topic.Partitions.Append(askedPartition(decided))
			o.Request.Topics.Append(topic)
		}
	}
	if trail := o.Decision.Trail; len(trail) == 1 && trail[0].Policy == standInPolicy {
		o.Decision = nil
	}
}

// askedPartition returns the acknowledgements as the client sent them. A malformed partition has none.
func askedPartition(decided policy.Decided) codec.AckPartition {
	partition := codec.AckPartition{PartitionIndex: decided.Index}
	for _, p := range decided.Pieces {
		partition.Batches.Append(codec.AckBatch{FirstOffset: p.First, LastOffset: p.Last, Types: []byte{byte(p.Asked)}})
	}
	return partition
}
