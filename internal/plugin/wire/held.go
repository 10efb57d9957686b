package wire

import (
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// heldToProto translates Request.Held for a decision. An outcome has the deliveries in its partitions instead.
func heldToProto(held []policy.Held) (all []*policyv1.Held) {
	for _, h := range held {
		all = append(all, &policyv1.Held{
			TopicId:   h.TopicID[:],
			Partition: h.Partition,
			Acquired:  acquisitionsToProto(h.Acquired),
			Settled:   piecesToProto(h.Settled),
		})
	}
	return all
}

// heldFromProto is the inverse of heldToProto. Without its frame, a request has only the deliveries of the
// acknowledged offsets.
func heldFromProto(m *policyv1.Request) (all []policy.Held, err error) {
	if len(m.GetHeld()) == 0 {
		return heldFromPartitions(m.GetPartitions())
	}

	topicNames := map[string]string{}
	for _, p := range m.GetPartitions() {
		topicNames[string(p.GetTopicId())] = p.GetTopic()
	}

	for _, h := range m.GetHeld() {
		id, err := parseTopicID(h.GetTopicId())
		if err != nil {
			return nil, err
		}
		all = append(all, policy.Held{
			TopicID:   id,
			Topic:     topicNames[string(id[:])],
			Partition: h.GetPartition(),
			Acquired:  acquisitionsFromProto(h.GetAcquired()),
			Settled:   piecesFromProto(h.GetSettled()),
		})
	}
	return all, nil
}
