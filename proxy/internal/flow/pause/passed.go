package pause

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// RecordDecision records a decision without a failure. If the request has skipped the policy that had failed, only the
// records that it acknowledges have passed: an Accept says nothing about a record whose Reject was withheld.
func (g *Groups) RecordDecision(req *policy.Request, decision *policy.Decision) {
	_, failedPolicy := g.State(req.GroupID)
	isSkipped := func(step policy.Step) bool { return step.Policy == failedPolicy && step.Took == 0 }
	if failedPolicy != "" && slices.ContainsFunc(decision.Trail, isSkipped) {
		g.recordPassed(req.GroupID, acknowledgedRecords(req, decision), false)
		return
	}
	g.RecordSuccess(req.GroupID, req.Held)
}

func acknowledgedRecords(req *policy.Request, decision *policy.Decision) (passed []policy.Held) {
	pieces := map[policy.PartitionID][]policy.Piece{}
	for _, p := range decision.Partitions {
		pieces[policy.PartitionID{Topic: p.TopicID, Index: p.Index}] = p.Pieces
	}
	for _, held := range req.Held {
		held.Acquired = clipToPieces(held.Acquired, pieces[policy.PartitionID{Topic: held.TopicID, Index: held.Partition}])
		passed = append(passed, held)
	}
	return passed
}

// clipToPieces returns the offsets that are in both sorted lists.
func clipToPieces(deliveries []policy.Acquisition, pieces []policy.Piece) (clipped []policy.Acquisition) {
	for len(deliveries) > 0 && len(pieces) > 0 {
		part := deliveries[0]
		part.First = max(part.First, pieces[0].First)
		part.Last = min(part.Last, pieces[0].Last)
		if part.First <= part.Last {
			clipped = append(clipped, part)
		}

		if deliveries[0].Last < pieces[0].Last {
			deliveries = deliveries[1:]
		} else {
			pieces = pieces[1:]
		}
	}
	return clipped
}
