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

func (r *DryRun) check() error {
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

// asDryRun returns a verdict that changes nothing, and says what v would have done.
func (a *asking) asDryRun(policy string, v *Verdict) (Verdict, error) {
	trial := Decision{Partitions: slices.Clone(a.decision.Partitions)}
	if err := trial.fold(policy, a.request, v); err != nil {
		return Verdict{}, err
	}
	dry := Verdict{DeadLetters: v.DeadLetters, DryRuns: slices.Clip(v.DryRuns)}
	for i, seen := range a.seen {
		p := &trial.Partitions[i]
		before := a.decision.Partitions[i].Pieces
		for _, piece := range p.Pieces {
			for len(before) > 1 && before[0].Last < piece.First {
				before = before[1:]
			}
			run := DryRun{TopicID: p.TopicID, Partition: p.Index, From: before[0].Forwarded, To: before[0].Forwarded, Reason: v.Reason,
				Would: trial.wouldDo(policy, p, &piece), Delay: addDelays(v.DelayForward, v.DelayReply)}
			if run.Would == "" {
				continue
			}
			if run.Would == "change" {
				run.To = piece.Forwarded
			}
			if piece.Policy == policy {
				run.Reason = cmp.Or(piece.Reason, run.Reason)
				run.Rule = piece.Rule
			}
			for len(seen) > 0 && seen[0].Last < piece.First {
				seen = seen[1:]
			}
			for j := 0; j < len(seen) && seen[j].First <= piece.Last; j++ {
				run.First = max(piece.First, seen[j].First)
				run.Last = min(piece.Last, seen[j].Last)
				dry.DryRuns = append(dry.DryRuns, run)
			}
		}
	}
	return dry, nil
}

// wouldDo returns the strongest action of a policy on a piece, or "". Apart from its pieces, d has only that policy's verdict.
func (d *Decision) wouldDo(policy string, p *Decided, piece *Piece) string {
	answers := func(e ReplyEdit) bool { return e.TopLevel || e.TopicID == p.TopicID && e.Partition == p.Index }
	switch {
	case d.Close != CloseNever:
		return "close"
	case piece.Policy == policy && piece.Withheld:
		return "withhold"
	case piece.Policy == policy:
		return "change"
	case slices.ContainsFunc(d.Replies, answers):
		return "answer"
	case d.DelayForward > 0 || d.DelayReply > 0:
		return "delay"
	}
	return ""
}
