package wire

import (
	"fmt"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func dryRunsToProto(runs []policy.DryRun) (ms []*policyv1.DryRun) {
	for _, r := range runs {
		ms = append(ms, &policyv1.DryRun{
			TopicId:   r.TopicID[:],
			Partition: r.Partition,
			First:     r.First,
			Last:      r.Last,
			Would:     toValidUTF8(r.Would),
			FromType:  policyv1.AcknowledgeType(r.From),
			ToType:    policyv1.AcknowledgeType(r.To),
			Delay:     durationToProto(r.Delay),
			Reason:    toValidUTF8(r.Reason),
			Rule:      toValidUTF8(r.Rule),
			Policy:    toValidUTF8(r.Policy),
		})
	}

	return ms
}

func dryRunsFromProto(ms []*policyv1.DryRun) (runs []policy.DryRun, err error) {
	for i, m := range ms {
		r := policy.DryRun{
			Partition: m.GetPartition(),
			First:     m.GetFirst(),
			Last:      m.GetLast(),
			Would:     truncateText(m.GetWould()),
			From:      int8(m.GetFromType()),
			To:        int8(m.GetToType()),
			Delay:     m.GetDelay().AsDuration(),
			Reason:    truncateText(m.GetReason()),
			Rule:      truncateText(m.GetRule()),
			Policy:    truncateText(m.GetPolicy()),
		}

		if r.TopicID, err = parseTopicID(m.GetTopicId()); err != nil {
			return nil, fmt.Errorf("dry_runs[%d]: %w", i, err)
		}
		runs = append(runs, r)
	}

	return runs, nil
}
