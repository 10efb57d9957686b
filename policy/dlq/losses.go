package dlq

import (
	"time"
)

// lateAckWindow is how long after the end of a lock the proxy still knows the delivery. Until then, a late Release or
// Reject gets a dead letter.
const lateAckWindow = time.Minute

// lostRange is a range of records that the broker has archived, and whose last delivery ended without a dead letter.
type lostRange struct {
	sharePartition
	topicName   string
	first, last int64
	dueAt       time.Time // from then on, no dead letter can come
}

// countLossNowOrLater counts some offsets of a range as lost. A counter cannot go down, and this one pages somebody. So
// if a late acknowledgement, or a slow write to the spool, can still bring the dead letters, the count waits for that.
func (p *Policy) countLossNowOrLater(archived *archivedRange, first, last int64) {
	// withheld records are counted when their lease lapses
	if first > last || archived.withheld || archived.mayBeRedelivered {
		return
	}
	partition := archived.sharePartition()
	l := archived.lostRange(first, last)
	l.dueAt = time.Now().Add(p.lateAckWindow)
	mayCome := archived.mayAckLate || (p.outbox.Spool() != nil && p.recent.hasAttemptInRange(partition, first, last))
	if !mayCome || !p.losses.tryAdd(l) {
		p.countLostRecords(l)
	}
}

func (archived *archivedRange) lostRange(first, last int64) lostRange {
	return lostRange{
		sharePartition: archived.sharePartition(),
		topicName:      archived.firstLetter.Topic,
		first:          first,
		last:           last,
	}
}

// countLossesWhenDue counts each loss when it is due, or when the policy is closed.
func (p *Policy) countLossesWhenDue(losses []lostRange) {
	for _, l := range losses {
		p.tasks.Sleep(time.Until(l.dueAt))
		p.countLostRecords(l)
	}
}

func (p *Policy) countLostRecords(l lostRange) {
	var lost float64
	for _, r := range p.written.lookupRange(l.sharePartition, l.first, l.last) {
		if !r.Value.exists {
			lost += float64(r.Last-r.First) + 1
		}
	}

	p.metrics.lostWithoutDLQ.Add(lost)
	if lost > 0 {
		p.notices.Send(p.log.Error().Str("source_topic", l.topicName).Str("group", l.group), time.Minute,
			"the broker has archived records that have no dead letter (ackproxy report --records lost lists them)")
	}
}
