package dlq

import (
	"time"
)

// lateAckTime is how long after the end of a lock the proxy still knows the delivery. Until then, a late Release or
// Reject gets a dead letter.
const lateAckTime = time.Minute

// loss is a range of records that the broker has archived, and whose last delivery ended without a dead letter.
type loss struct {
	sharePartition
	first, last int64
	due         time.Time // from then on, no dead letter can come
}

// noteLoss counts some offsets of a range as lost. A counter cannot go down, and this one pages somebody. So if a late acknowledgement, or a slow write to the spool, can still bring the dead letters, the count waits for that.
func (p *Policy) noteLoss(r *archivedRun, first, last int64) {
	if first > last || r.withheld { // withheld records are counted when their lease lapses
		return
	}
	at := r.partition()
	l := loss{at, first, last, time.Now().Add(p.lateAckTime)}
	mayCome := r.late || p.outbox.Spool() != nil && p.recent.attempted(at, first, last)
	if !mayCome || !p.losses.add(l) {
		p.countLoss(l)
	}
}

// countLosses counts each loss when it is due, or when the policy is closed.
func (p *Policy) countLosses(all []loss) {
	for _, l := range all {
		p.tasks.Sleep(time.Until(l.due))
		p.countLoss(l)
	}
}

func (p *Policy) countLoss(l loss) {
	var lost float64
	for _, r := range p.written.within(l.sharePartition, l.first, l.last) {
		if !r.Value.exists {
			lost += float64(r.Last-r.First) + 1
		}
	}
	p.metrics.lostWithout.Add(lost)
	if lost > 0 {
		p.notices.Say("the broker has archived records that have no dead letter (ackproxy report --records lost lists them)", time.Minute)
	}
}
