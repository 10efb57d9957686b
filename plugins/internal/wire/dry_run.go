package wire

import (
	"fmt"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func fromDryRuns(runs []policy.DryRun) (ms []*policyv1.DryRun) {
	for _, r := range runs {
		ms = append(ms, &policyv1.DryRun{TopicId: r.TopicID[:], Partition: r.Partition, First: r.First, Last: r.Last, Would: text(r.Would),
			FromType: policyv1.AcknowledgeType(r.From), ToType: policyv1.AcknowledgeType(r.To), Delay: duration(r.Delay),
			Reason: text(r.Reason), Rule: text(r.Rule), Policy: text(r.Policy)})
	}
	return ms
}

func toDryRuns(ms []*policyv1.DryRun) (runs []policy.DryRun, err error) {
	for i, m := range ms {
		r := policy.DryRun{Partition: m.GetPartition(), First: m.GetFirst(), Last: m.GetLast(), Would: cut(m.GetWould()),
			From: int8(m.GetFromType()), To: int8(m.GetToType()), Delay: m.GetDelay().AsDuration(),
			Reason: cut(m.GetReason()), Rule: cut(m.GetRule()), Policy: cut(m.GetPolicy())}
		if r.TopicID, err = uuid(m.GetTopicId()); err != nil {
			return nil, fmt.Errorf("dry_runs[%d]: %w", i, err)
		}
		runs = append(runs, r)
	}
	return runs, nil
}
