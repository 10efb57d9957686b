package ledger

import (
	"cmp"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Holding is a range of records that a member holds.
type Holding struct {
	Batch *Batch
	First int64
	Size  int64
	// Until is 0 if the member holds them now. Otherwise it has left at that time, or its log ends there.
	Until   micros.Time
	Renewed bool
}

// holderLeftGrace is how long a record can still count as blocking after its holder has left, if the partition has not
// gone on. People stop consumers before they collect logs, and collect them one after the other.
const holderLeftGrace = 5 * micros.Minute

// heldRecords returns by partition what is held now, and what was held until just now.
func (v *View) heldRecords() map[*Partition][]Holding {
	held := map[*Partition][]Holding{}
	for _, m := range v.Members {
		for _, b := range m.batches {
			for i := range b.ranges {
				delivery := &b.ranges[i]
				until, counts := v.holdingEnd(m, delivery)
				if !counts {
					continue
				}

				for r := range delivery.partition.History.Within(delivery.first, delivery.last) {
					if r.Value.Highest <= delivery.deliveryCount || r.Value.repeatedCount > 0 {
						held[delivery.partition] = append(held[delivery.partition], Holding{
							Batch:   b,
							First:   r.First,
							Size:    r.Size(),
							Until:   until,
							Renewed: delivery.hasAnyFlag(flagRenewed),
						})
					}
				}
			}
		}
	}

	return held
}

// holdingEnd returns Holding.Until for a range, and whether the range is a Holding at all.
func (v *View) holdingEnd(m *Member, delivery *deliveryRange) (until micros.Time, isHolding bool) {
	status := delivery.lease.Status()
	switch {
	case delivery.hasAnyFlag(flagFinished) || status.Expired:
		return 0, false
	case status.State == story.Lapsed && !status.Last:
		until = status.Changed
	case status.State != story.Acquired:
		return 0, false
	case status.Overdue(v.Now) || v.hasEnded(m.Origin):
		until = min(m.Origin.Last, status.Until)
	default:
		return 0, true
	}

	stillBlocks := v.End.Sub(until) <= holderLeftGrace && delivery.partition.LastDelivery <= until
	return until, v.Options.Window == 0 && !delivery.hasAnyFlag(flagAcked) && stillBlocks
}

// redeliveredMarker is a marker that was redelivered while many later offsets had been delivered.
type redeliveredMarker struct {
	Offset int64
	Ahead  int64 // offsets from it to the highest that was delivered
	Client ClientKey
	// From is about when it was first delivered, and until is when its latest lock ends.
	From, Until micros.Time
}

// recordRedeliveredTxnMarker keeps the latest marker of a partition that may have filled the window.
func (p *Partition) recordRedeliveredTxnMarker(b *Batch, offset, deliveries int64) {
	lock := cmp.Or(b.Lock, DefaultLock)
	m := &redeliveredMarker{
		Offset: offset,
		Ahead:  p.Highest - offset + 1,
		Client: b.Member.Client.ClientKey,
		Until:  b.Acquired.Add(lock),
	}
	m.From = m.Until.Add(-micros.Duration(deliveries) * lock)
	if m.Ahead >= MinRecordLocks && (p.RedeliveredMarker == nil || p.RedeliveredMarker.Until < m.Until) {
		p.RedeliveredMarker = m
	}
}

// Abandoned is a delivery that ended with its lock, its connection or its log, and was never acknowledged.
type Abandoned struct {
	Batch       *Batch
	First, Last int64
	End         micros.Time
	Cause       Cause
}

func (v *View) abandonedDeliveries() map[*Partition][]Abandoned {
	all := map[*Partition][]Abandoned{}
	for _, m := range v.Members {
		for _, b := range m.batches {
			for i := range b.ranges {
				delivery := &b.ranges[i]
				if delivery.hasAnyFlag(flagFinished | flagAcked) {
					continue
				}
				isMarker := delivery.size() == 1 && delivery.partition.markers.At(delivery.first, delivery.first).Value
				if v.mayBeTransactionMarker(b, delivery) || isMarker {
					continue
				}

				status := delivery.lease.Status()
				end, ended := v.deliveryEndTime(b, &status)
				if !ended || end < v.From || v.mayPluginHaveMissedEnd(b, delivery, &status) ||
					v.BrokersFailed(delivery.partition.Topic, Span{From: b.Acquired, To: end}) {
					continue
				}

				switch cause := v.redeliveryCause(b, delivery, &status, end); cause {
				case CauseLockExpired, CauseConnectionClosed, CauseEndNotLogged:
					all[delivery.partition] = append(all[delivery.partition], Abandoned{
						Batch: b,
						First: delivery.first,
						Last:  delivery.last,
						End:   end,
						Cause: cause,
					})
				}
			}
		}
	}

	return all
}
