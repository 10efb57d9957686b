package wire

import (
	"fmt"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// deadLettersToProto translates dead letters. Adjacent ranges that are alike become one, to keep the message small.
func deadLettersToProto(letters []policy.DeadLetter) (ms []*policyv1.DeadLetter) {
	var previous policy.DeadLetter
	for _, l := range letters {
		previous.First = previous.Last + 1
		previous.Last = l.Last
		if len(ms) > 0 && previous == l {
			ms[len(ms)-1].Last = l.Last
			continue
		}

		previous = l
		ms = append(ms, &policyv1.DeadLetter{
			TopicId:       l.TopicID[:],
			Partition:     l.Partition,
			First:         l.First,
			Last:          l.Last,
			Topic:         toValidUTF8(l.Topic),
			Spooled:       l.Spooled,
			Payload:       toValidUTF8(l.Payload),
			PayloadReason: toValidUTF8(l.PayloadReason),
			Policy:        toValidUTF8(l.Policy),
		})
	}

	return ms
}

func deadLettersFromProto(ms []*policyv1.DeadLetter) (letters []policy.DeadLetter, err error) {
	for i, m := range ms {
		l := policy.DeadLetter{
			Partition:     m.GetPartition(),
			First:         m.GetFirst(),
			Last:          m.GetLast(),
			Topic:         truncateText(m.GetTopic()),
			Spooled:       m.GetSpooled(),
			Payload:       truncateText(m.GetPayload()),
			PayloadReason: truncateText(m.GetPayloadReason()),
			Policy:        truncateText(m.GetPolicy()),
		}

		if l.TopicID, err = parseTopicID(m.GetTopicId()); err != nil {
			return nil, fmt.Errorf("dead_letters[%d]: %w", i, err)
		}
		letters = append(letters, l)
	}

	return letters, nil
}
