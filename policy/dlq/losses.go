package dlq

import (
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// lateAckWindow is how long after the end of a lock the proxy still knows the delivery. Until then, a late Release or
// Reject gets a dead letter.
const lateAckWindow = time.Minute

// lossDueAt returns when records without a dead letter count as lost. A counter cannot go down, and this one pages
// somebody. So the count waits for whatever can still bring the dead letters.
func (p *Policy) lossDueAt(run owed.Run) time.Time {
	entry := run.Value
	diskMayBeSlow := p.outbox.Spool() != nil && p.recent.hasAttemptInRange(entry.Partition(), run.First, run.Last)
	switch {
	case entry.IfGivenUp == owed.CountAtLapse:
		return p.deps.Now().Add(p.groups.Peek(entry.Letter.Group).Lock + heldGrace)
	case entry.IfGivenUp == owed.CountAfterLateAck, diskMayBeSlow:
		return p.deps.Now().Add(lateAckWindow)
	}
	return p.deps.Now()
}

// countLost counts the records of a run that have no dead letter.
func (p *Policy) countLost(run owed.Run) {
	entry := run.Value
	var lost float64
	for _, r := range p.written.lookupRange(entry.Partition(), run.First, run.Last) {
		if !r.Value.exists {
			lost += float64(r.Last-r.First) + 1
		}
	}

	switch {
	case lost == 0, entry.IfGivenUp == owed.ComesAgain:
	case entry.IfGivenUp == owed.MayComeAgain:
		p.metrics.uncertainDropped.Add(lost)
		p.notices.Send(p.log.Warn().Str("source_topic", entry.Letter.Topic).Str("group", entry.Letter.Group), warnInterval,
			"failed records have got no dead letter, and are lost if this was their last delivery attempt "+
				"(allow DescribeConfigs on the group and the cluster, or set group.delivery_limit)")
	default:
		p.metrics.lostWithoutDLQ.Add(lost)
		p.notices.Send(p.log.Error().Str("source_topic", entry.Letter.Topic).Str("group", entry.Letter.Group), time.Minute,
			"the broker has archived records that have no dead letter (ackproxy report --records lost lists them)")
	}
}

// countRefused handles records for which the table of owed letters has no room.
func (p *Policy) countRefused(run owed.Run) {
	entry := run.Value
	group := p.groups.Peek(entry.Letter.Group)
	switch {
	case entry.State == owed.Settled, entry.IfGivenUp == owed.CountAtLapse:
	case entry.State >= owed.Due:
		p.countLost(run)
	case entry.State == owed.Failed && entry.IsSaved():
		p.countLost(owed.Run{First: run.First, Last: run.Last, Value: entry.Archived(&group)})
	default:
		p.notices.Send(p.log.Warn().Str("group", group.Name), warnInterval,
			"too many deliveries fail to check them all: after a kill, or if a delivery limit is lowered now, "+
				"some get no dead letter")
	}
}
