package policy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// DryRun says what a policy would have done with the delivered records First to Last (both included).
type DryRun struct {
	TopicID     codec.UUID
	Partition   int32
	First, Last int64
	Would       string        // "change", "withhold", "close", "answer" or "delay", as the audit log names actions
	From, To    int8          // the type of the acknowledgement; To differs only for "change"
	Delay       time.Duration // sum of the delays of the request and its response
	Reason      string
	Rule        string // as in Edit
	Policy      string // set by the chain
}

func (r *DryRun) validate() error {
	switch {
	case r.First < 0 || r.First > r.Last:
		return fmt.Errorf("first offset %d, last %d", r.First, r.Last)
	case min(r.From, r.To) < Gap || max(r.From, r.To) > Renew:
		return fmt.Errorf("acknowledgement type %d or %d is not known", r.From, r.To)
	case !slices.Contains([]string{"change", "withhold", "close", "answer", "delay"}, r.Would):
		return fmt.Errorf("the action %q is not known", r.Would)
	}
	return nil
}

// convertToDryRun returns a verdict that changes nothing, and says what verdict would have done.
func (builder *decisionBuilder) convertToDryRun(policyName string, verdict *Verdict) (Verdict, error) {
	trial := Decision{Partitions: slices.Clone(builder.decision.Partitions)}
	if err := trial.mergeVerdict(policyName, builder.request, verdict); err != nil {
		return Verdict{}, err
	}

	dry := Verdict{DeadLetters: verdict.DeadLetters, DryRuns: slices.Clip(verdict.DryRuns)}
	for i, deliveries := range builder.deliveries {
		p := &trial.Partitions[i]
		before := builder.decision.Partitions[i].Pieces
		for _, piece := range p.Pieces {
			for len(before) > 1 && before[0].Last < piece.First {
				before = before[1:]
			}

			dryRun := DryRun{
				TopicID:   p.TopicID,
				Partition: p.Index,
				From:      before[0].Forwarded,
				To:        before[0].Forwarded,
				Reason:    verdict.Reason,
				Would:     trial.dryRunAction(policyName, p, &piece),
				Delay:     addDelaysSaturating(verdict.DelayForward, verdict.DelayReply),
			}

			if dryRun.Would == "" {
				continue
			}
			if dryRun.Would == "change" {
				dryRun.To = piece.Forwarded
			}
			if piece.Policy == policyName {
				dryRun.Reason = cmp.Or(piece.Reason, dryRun.Reason)
				dryRun.Rule = piece.Rule
			}

			for len(deliveries) > 0 && deliveries[0].Last < piece.First {
				deliveries = deliveries[1:]
			}

			for j := 0; j < len(deliveries) && deliveries[j].First <= piece.Last; j++ {
				dryRun.First = max(piece.First, deliveries[j].First)
				dryRun.Last = min(piece.Last, deliveries[j].Last)
				dry.DryRuns = append(dry.DryRuns, dryRun)
			}
		}
	}

	return dry, nil
}

// dryRunAction returns the strongest action of a policy on a piece, or "". Apart from its pieces, d has only that
// policy's verdict.
func (d *Decision) dryRunAction(policyName string, p *Decided, piece *Piece) string {
	affectsPartition := func(e ReplyEdit) bool {
		return e.TopLevel || (e.TopicID == p.TopicID && e.Partition == p.Index)
	}
	switch {
	case d.Close != CloseNever:
		return "close"
	case piece.Policy == policyName && piece.Withheld:
		return "withhold"
	case piece.Policy == policyName:
		return "change"
	case slices.ContainsFunc(d.Replies, affectsPartition):
		return "answer"
	case d.DelayForward > 0 || d.DelayReply > 0:
		return "delay"
	}

	return ""
}
