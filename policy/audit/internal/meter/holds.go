package meter

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// The metrics in this file count only offsets that a broker has delivered over the connection that mentions them. So a
// client's claim changes none of them.

// These margins match the readers of the log, so that both count the same locks.
const (
	// lockTolerance is how late a broker's timer may be. An acknowledgement without an error is in time within it.
	lockTolerance = 250 * time.Millisecond
	// maxTransitTime is how long before the proxy sees a delivery the broker may have started its lock.
	maxTransitTime = 500 * time.Millisecond
)

var (
	holdBounds = []float64{0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 20, 30, 60, 120,
		300, 900, 3600}
	lockUsedBounds = []float64{0.25, 0.5, 0.8, 1}
)

// holdVecs are the metrics of deliveries and their locks.
type holdVecs struct {
	seconds, lockUsed           *histogramVec
	redeliveries, expired, late *prometheus.CounterVec
}

// holdSeries has their series for one group and topic.
type holdSeries struct {
	seconds, lockUsed           *histogram
	redeliveries, expired, late prometheus.Counter
}

func newHoldVecs(r *Registry) holdVecs {
	return holdVecs{
		seconds: registerOrReuse(r, newHistogramVec("ackproxy_share_hold_seconds",
			"Histogram of hold times: the time from a record's delivery to its first Accept, Release or Reject, regardless of the broker's response.",
			holdBounds)),
		lockUsed: registerOrReuse(r, newHistogramVec("ackproxy_share_lock_used_ratio",
			"Histogram of the fraction of the lock duration that had passed at a record's first Accept, Release or Reject. After a Renew, it refers to the renewed lock.",
			lockUsedBounds)),
		redeliveries: r.Counter("ackproxy_share_redeliveries_total",
			"Records that were delivered with a delivery count above 1.", "group", "topic"),
		expired: r.Counter("ackproxy_share_expired_locks_total",
			"Records whose lock expired before their member acknowledged them.", "group", "topic"),
		late: r.Counter("ackproxy_share_late_acks_total",
			"Records whose lock expired, and that their member acknowledged afterwards.", "group", "topic"),
	}
}

func (v *holdVecs) getOrCreateSeries(group, topic string) holdSeries {
	return holdSeries{
		seconds:      v.seconds.getOrCreateSeries(group, topic),
		lockUsed:     v.lockUsed.getOrCreateSeries(group, topic),
		redeliveries: v.redeliveries.WithLabelValues(group, topic),
		expired:      v.expired.WithLabelValues(group, topic),
		late:         v.late.WithLabelValues(group, topic),
	}
}

func (v *holdVecs) deleteSeries(group, topic string) {
	v.seconds.deleteSeries(group, topic)
	v.lockUsed.deleteSeries(group, topic)
	v.redeliveries.DeleteLabelValues(group, topic)
	v.expired.DeleteLabelValues(group, topic)
	v.late.DeleteLabelValues(group, topic)
}

// NeedsDelivery reports whether a delivery changes any metric. The usual one does not, so a log without share.acquire
// events can leave it out.
func (m *Meter) NeedsDelivery(d *policy.Delivery) bool {
	isRedelivery := func(a policy.Acquisition) bool { return a.DeliveryCount > 1 }
	return m != nil && (len(d.Markers) > 0 || slices.ContainsFunc(d.Acquired, isRedelivery))
}

// isPlausibleRange reports whether a broker can have delivered a range. No count overflows then.
func isPlausibleRange(d *record.Delivery) bool {
	return 0 <= d.First && d.First <= d.Last && d.Last-d.First < policy.MostCounted
}

// countRedeliveriesAndSaveTxnMarkers counts redeliveries, and records the transaction markers.
func (m *Meter) countRedeliveriesAndSaveTxnMarkers(s *series, lease *record.Lease) {
	for i := range lease.Deliveries {
		d := &lease.Deliveries[i]
		if !isPlausibleRange(d) {
			continue
		}

		records := d.Last - d.First + 1
		markers := offsetsInRange(lease.Markers, d.First, d.Last)
		if len(markers) > 0 {
			m.counted.updateEntry(newDeliveryKey(s, lease.Target, d), func(c *countedOffsets) {
				records -= c.addTxnMarkers(markers)
			})
		}
		if d.Count > 1 && records > 0 {
			s.holds.redeliveries.Add(float64(records))
		}
	}
}

// countExpiredLocks counts the records of a lapse whose lock had expired.
func (m *Meter) countExpiredLocks(s *series, member []byte, lease *record.Lease) {
	for i := range lease.Deliveries {
		d := &lease.Deliveries[i]
		if !isPlausibleRange(d) || !hadLockExpired(lease, d) {
			continue
		}

		var expired int64
		m.counted.updateEntry(newDeliveryKey(s, lease.Target, d), func(c *countedOffsets) {
			expired = c.getOrCreateSets().ended.addRange(d.First, d.Last)
		})

		if expired > 0 {
			s.holds.expired.Add(float64(expired))
			m.counted.updateEntry(newDeliveryKey(s, lease.Target, d).toMemberKey(member), func(c *countedOffsets) {
				c.getOrCreateSets().expiredUnacked.addRange(d.First, d.Last)
			})
		}
	}
}

// hadLockExpired reports whether a lock was over when its lease ended. The proxy waits two seconds before it gives that
// as the reason, so a redelivery or the end of the connection may come first.
func hadLockExpired(lease *record.Lease, d *record.Delivery) bool {
	held := lease.At.Sub(d.Acquired)
	switch {
	case lease.Reason == policy.LockExpired:
		return true
	case !d.Locked || lease.Reason == policy.LeaderChanged:
		return false
	case lease.Reason == policy.Redelivered:
		return held >= d.Lock-maxTransitTime
	}
	return held >= d.Lock
}

// observeHoldTimes counts the delivered records that an acknowledgement accepts, releases or rejects.
func (m *Meter) observeHoldTimes(s *series, exchange *record.Record, p *join.Partition, ack *join.Ack) {
	x := &exchange.Exchange
	// After an acknowledgement in a transaction, the lease goes on.
	brokerApplied := ack.Verdict.State == join.Accepted && x.Carrier != policy.TxnShareAcknowledge
	for rest := ack.Ranges; len(rest) > 0; {
		r := rest[0].Span
		counts := rest[0].Applies()
		rest = rest[1:]

		if !counts {
			continue
		}

		for len(rest) > 0 && areAdjacentAndBothEndHold(r, &rest[0]) {
			r.Last = rest[0].Last // the three types count alike
			rest = rest[1:]
		}

		for _, d := range join.OverlappingDeliveries(p.Deliveries, r.First, r.Last) {
			d.First = max(d.First, r.First)
			d.Last = min(d.Last, r.Last)
			if !isPlausibleRange(&d) {
				continue
			}

			key := newDeliveryKey(s, p.Target, &d)
			switch {
			case ackTypeEndsHold(r.Type):
				m.observeDeliveryHoldTime(key, exchange, &d, brokerApplied)
			case r.Type == policy.Gap:
				m.markGapOffsetsAcknowledged(key, &d, brokerApplied)
			}
		}
	}
}

// areAdjacentAndBothEndHold reports whether next directly follows span, and both end the hold of their records.
func areAdjacentAndBothEndHold(span join.Span, next *join.Range) bool {
	bothEndHold := ackTypeEndsHold(span.Type) && next.Applies() && ackTypeEndsHold(next.Type)
	return bothEndHold && span.Last < next.First && span.Last+1 == next.First
}

func ackTypeEndsHold(typ int8) bool {
	return typ == policy.Accept || typ == policy.Release || typ == policy.Reject
}

func (m *Meter) observeDeliveryHoldTime(
	key deliveryKey,
	exchange *record.Record,
	d *record.Delivery,
	brokerApplied bool,
) {
	x := &exchange.Exchange
	holds := &key.series.holds
	held := max(0, x.Received.Sub(d.Acquired))

	deadline := d.Lock
	if brokerApplied {
		deadline += lockTolerance
	}

	late := d.Locked && held > deadline

	records := d.Last - d.First + 1
	if !brokerApplied || late || m.counted.hasEntry(key) {
		m.counted.updateEntry(key, func(c *countedOffsets) {
			// the entry is only about markers, which a client may acknowledge like records
			if c.sets == nil && brokerApplied && !late {
				records -= c.acknowledgeTxnMarkers(d.First, d.Last)
				return
			}
			records = c.getOrCreateSets().acknowledged.addRange(d.First, d.Last)
			ended := c.getOrCreateSets().ended.addRange(d.First, d.Last)
			if late {
				holds.expired.Add(float64(ended))
			}
		})
	}

	if records == 0 {
		return
	}

	// A slow member often gets its own expired records again. Its acknowledgement then seems to be in time for the new
	// delivery, but it belongs to the old delivery.
	var lateRecords int64
	if late || d.Count > 1 {
		lateRecords = m.takeExpiredUnacked(key.toMemberKey(exchange.Actor.Member), d)
	}
	if late {
		lateRecords = records
	}
	if lateRecords > 0 {
		holds.late.Add(float64(lateRecords))
	}

	holds.seconds.observeForRecords(held.Seconds(), records)
	if d.Locked && d.Lock > 0 {
		holds.lockUsed.observeForRecords(lockUsedRatioSinceRenew(x, d, held), records)
	}
}

// takeExpiredUnacked records that a member has acknowledged records, and returns how many of them had expired without
// that.
func (m *Meter) takeExpiredUnacked(member deliveryKey, d *record.Delivery) (records int64) {
	if m.counted.hasEntry(member) {
		m.counted.updateEntry(member, func(c *countedOffsets) {
			records = c.getOrCreateSets().expiredUnacked.removeRange(d.First, d.Last)
		})
	}
	return records
}

// lockUsedRatioSinceRenew returns the part of the current lock that has passed. d.Lock has grown with each Renew, so the length
// of one lock comes from the response. Brokers that know Renews state it there.
func lockUsedRatioSinceRenew(x *record.Exchange, d *record.Delivery, held time.Duration) float64 {
	lock := d.Lock
	if stated := time.Duration(x.Reply.LockTimeoutMs) * time.Millisecond; stated > 0 {
		lock = min(lock, stated)
	}
	left := d.Lock - held
	return max(0, 1-left.Seconds()/lock.Seconds())
}

// markGapOffsetsAcknowledged records offsets that the member has reported as empty.
func (m *Meter) markGapOffsetsAcknowledged(key deliveryKey, d *record.Delivery, brokerApplied bool) {
	if brokerApplied && !m.counted.hasEntry(key) {
		return
	}
	m.counted.updateEntry(key, func(c *countedOffsets) {
		if brokerApplied {
			c.acknowledgeTxnMarkers(d.First, d.Last)
			return
		}
		c.getOrCreateSets().acknowledged.addRange(d.First, d.Last)
		c.getOrCreateSets().ended.addRange(d.First, d.Last)
	})
}
