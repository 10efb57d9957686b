package line

import (
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// rangesReserveBytes is what dry runs leave of a line for the acknowledgements themselves, in bytes.
const rangesReserveBytes = 1536

// dryRunGroup is an element of "policy": the ranges on which one policy would have acted in one way, for one reason.
type dryRunGroup struct {
	runs    []*policy.DryRun
	records int64
}

// preformatDryRuns formats the dry runs of a partition. Each element begins with a comma. Its count is exact, but it
// lists only the ranges that fit.
func (f *Formatter) preformatDryRuns(target record.Target) {
	b := &f.dryRuns
	b.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil || len(d.DryRuns) == 0 {
		return
	}

	maxBytes := MaxLine - f.sharedFields.len() - f.effects.len() - f.deadLettersField.len() - tailReserveBytes - rangesReserveBytes
	all := groupDryRuns(d.DryRuns, target)
	for i := range all {
		before := b.len()
		b.writeDryRunAction(&all[i], (maxBytes-before)/(len(all)-i))
		if b.len() > maxBytes {
			b.truncate(before)
			b.writeInt(`,{"action":"dry_run","omitted":`, int64(len(all)-i))
			b.writeRaw("}")
			return
		}
	}
}

func groupDryRuns(runs []policy.DryRun, target record.Target) (groups []dryRunGroup) {
	indexByKey := map[policy.DryRun]int{}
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
		if _, known := indexByKey[key]; !known {
			indexByKey[key] = len(groups)
			groups = append(groups, dryRunGroup{})
		}

		group := &groups[indexByKey[key]]
		group.runs = append(group.runs, run)
		group.records = join.SaturatingAdd(group.records, join.Span{First: run.First, Last: run.Last}.Records())
	}

	return groups
}

// writeDryRunAction appends an element with its first range, and with the others as far as they fit in maxBytes.
func (b *jsonBuffer) writeDryRunAction(group *dryRunGroup, maxBytes int) {
	end := b.len() + maxBytes - len("]}")
	first := group.runs[0]
	b.writeShortString(`,{"name":`, first.Policy)
	b.writeShortString(`,"action":"dry_run","would":`, first.Would)

	if first.Reason != "" {
		b.writeShortString(`,"reason":`, first.Reason)
	}

	b.writeCauseAndRules("", first.Rule)
	if first.Delay > 0 {
		b.writeMillis(`,"delay_ms":`, first.Delay)
	}

	b.writeOffset(`,"records":`, group.records)
	b.writeRaw(`,"ranges":[`)
	start := b.len()
	for i, run := range group.runs {
		before := b.len()
		b.writeCommaUnlessFirst(start)
		b.writeEditedRange(&policy.Piece{
			First:     run.First,
			Last:      run.Last,
			Asked:     run.From,
			Forwarded: run.To,
			Withheld:  run.Would != "change",
		})

		if i > 0 && b.len() > end {
			b.truncate(before)
			break
		}
	}

	b.writeRaw("]}")
}
