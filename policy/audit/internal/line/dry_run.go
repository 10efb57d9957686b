package line

import (
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// rangesRoom is what dry runs leave of a line for the acknowledgements themselves, in bytes.
const rangesRoom = 1536

// dryRun is an element of "policy": the ranges on which one policy would have acted in one way, for one reason.
type dryRun struct {
	runs    []*policy.DryRun
	records int64
}

// findDryRuns formats the dry runs of a partition. Each element begins with a comma. Its count is exact, but it lists only the
// ranges that fit.
func (f *Formatter) findDryRuns(target record.Target) {
	b := &f.dryRuns
	b.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil || len(d.DryRuns) == 0 {
		return
	}
	room := MaxLine - f.middle.len() - f.effects.len() - f.letters.len() - tailRoom - rangesRoom
	all := groupDryRuns(d.DryRuns, target)
	for i := range all {
		before := b.len()
		b.dryRun(&all[i], (room-before)/(len(all)-i))
		if b.len() > room {
			b.truncate(before)
			b.int(`,{"action":"dry_run","omitted":`, int64(len(all)-i))
			b.raw("}")
			return
		}
	}
}

func groupDryRuns(runs []policy.DryRun, target record.Target) (all []dryRun) {
	places := map[policy.DryRun]int{}
	for i := range runs {
		run := &runs[i]
		if run.TopicID != target.Topic || run.Partition != target.Partition {
			continue
		}
		key := policy.DryRun{Policy: run.Policy, Reason: run.Reason, Rule: run.Rule, Would: run.Would, Delay: run.Delay}
		if run.Would == "change" {
			key.From = run.From
			key.To = run.To
		}
		if _, known := places[key]; !known {
			places[key] = len(all)
			all = append(all, dryRun{})
		}
		group := &all[places[key]]
		group.runs = append(group.runs, run)
		group.records = join.Add(group.records, join.Span{First: run.First, Last: run.Last}.Records())
	}
	return all
}

// dryRun appends an element with its first range, and with the others as far as they fit in maxBytes.
func (b *buffer) dryRun(group *dryRun, room int) {
	end := b.len() + room - len("]}")
	first := group.runs[0]
	b.short(`,{"name":`, first.Policy)
	b.short(`,"action":"dry_run","would":`, first.Would)
	if first.Reason != "" {
		b.short(`,"reason":`, first.Reason)
	}
	b.facts("", first.Rule)
	if first.Delay > 0 {
		b.millis(`,"delay_ms":`, first.Delay)
	}
	b.offset(`,"records":`, group.records)
	b.raw(`,"ranges":[`)
	start := b.len()
	for i, run := range group.runs {
		before := b.len()
		b.comma(start)
		b.editedRange(&policy.Piece{First: run.First, Last: run.Last, Asked: run.From, Forwarded: run.To, Withheld: run.Would != "change"})
		if i > 0 && b.len() > end {
			b.truncate(before)
			break
		}
	}
	b.raw("]}")
}
