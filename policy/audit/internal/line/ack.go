package line

import (
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const (
	// tailRoom is reserved after the ranges for the verdict, the note, and the end of the line.
	tailRoom = 1536
	// maxDeliveries limits the deliveries that a share.ack shows. There is nearly always only one.
	maxDeliveries = 4
)

// partition writes the events for one partition of a request. topLevel is the verdict for the whole request.
func (f *Formatter) partition(p *join.Partition, top *join.Verdict) {
	at := f.record.Exchange.At()
	f.findEffects(top, p.Answer)
	moreLetters := f.findLetters(p.Target)
	f.formatMiddle(p)
	f.findDryRuns(p.Target)
	anomalies := p.Anomalies
	for i := range p.Acks {
		f.ack(&p.Acks[i], anomalies)
		anomalies = nil // they appear in one event only
	}
	f.deadLetters(p.Target, p.TopicName, moreLetters, 0, at)
	if len(p.Archived) > 0 {
		f.leaseEvent(&leaseEvent{
			typ: tally.PresumedArchived, target: p.Target, topicName: p.TopicName, limit: p.Limit,
			at: f.record.Exchange.Reply.Received, reason: event.ReasonReleased, ranges: p.Archived,
		})
	}
}

// formatMiddle formats what all lines of a partition have between their number and their ranges.
func (f *Formatter) formatMiddle(p *join.Partition) {
	b := &f.middle
	b.truncate(0)
	f.requestTimes(b)
	f.parties(b, &p.Target, p.TopicName)
	f.request(b, tally.Ack)

	f.deliveries = join.Coalesce(f.deliveries[:0], p.Deliveries)
	shown := min(len(f.deliveries), maxDeliveries)
	b.raw(`,"ack":{"mode":"not_observable","delivery":[`)
	f.deliveryRanges(b, f.deliveries[:shown], f.record.Exchange.Received)
	b.raw("]")
	if omitted := len(f.deliveries) - shown; omitted > 0 {
		b.int(`,"delivery_omitted":`, int64(omitted))
	}
	b.deliveryLimit(p.Limit)
	b.raw(`,"asked":[`)
}

// ack writes a share.ack event. Nearly always, it needs only one line.
func (f *Formatter) ack(a *join.Ack, anomalies []string) {
	if a.Verdict.Reason == join.MissingInReply {
		anomalies = append(anomalies[:len(anomalies):len(anomalies)], join.MissingInReply)
	}
	f.beginEvent(tally.Ack, f.record.Exchange.At(), f.record.Actor.Group)
	start := f.out.len()
	f.beginLine(tally.Ack, 1, 1)
	taken := f.out.len() - start + f.middle.len() + f.effects.len() + f.letters.len() + f.dryRuns.len() + tailRoom
	pages := f.pager.paginate(a, MaxLine-taken)
	if len(pages) == 1 {
		f.ackLine(a, &pages[0], anomalies)
		return
	}
	f.out.truncate(start)
	for i := range pages {
		f.beginLine(tally.Ack, i+1, len(pages))
		f.ackLine(a, &pages[i], anomalies)
	}
}

// ackLine completes a line that was begun.
func (f *Formatter) ackLine(a *join.Ack, p *page, anomalies []string) {
	out := &f.out
	out.bytes(f.middle.b)
	out.bytes(p.asked.b)
	switch {
	case a.Unsent:
		out.raw(`],"forwarded":[]`)
	case a.Changed:
		out.raw(`],"forwarded":[`)
		out.bytes(p.forwarded.b)
		out.raw("]")
	default:
		out.raw(`],"forwarded":"same"`)
	}
	out.offset(`,"records":`, p.records)
	if ms := f.record.Exchange.Reply.LockTimeoutMs; ms > 0 {
		out.int(`,"lock_timeout_ms":`, int64(ms))
	}
	out.raw("}")
	f.verdict(&a.Verdict)
	f.policies(p.edits)
	out.bytes(f.letters.b)
	f.endWithAnomalies(anomalies)
}

// policies appends the list "policy", if it has elements: edits first, then dry runs and effects.
func (f *Formatter) policies(edits []edit) {
	if len(edits) == 0 && f.effects.len()+f.dryRuns.len() == 0 {
		return
	}
	out := &f.out
	out.raw(`,"policy":`)
	start := out.len()
	for i := range edits {
		out.edit(&edits[i])
	}
	out.bytes(f.dryRuns.b)
	f.dryRuns.truncate(0) // only the first line of a partition has them, so that their counts add up
	out.bytes(f.effects.b)
	out.b[start] = '[' // in place of the comma with which each element begins
	out.raw("]")
}
