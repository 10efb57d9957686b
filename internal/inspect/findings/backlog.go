package findings

import (
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// backlog is what the brokers and the log say about the records that wait in a topic.
type backlog struct {
	topic        *ledger.Topic
	group        *sharelag.Group
	memberTitles map[string]string // display names of the members in the log, by member id

	lag, held     int64
	markers       int64                       // the part of the lag that is no record
	loneOffsets   map[ledger.LoneOffset]int64 // counts the partitions
	oldestAge     time.Duration               // age of the oldest unsettled record, whether it is held or not
	holdP90       time.Duration               // 90th percentile of the hold times
	olderThan     []int64                     // indexed like sharelag.Ages; without records that the log shows as held
	arrivedWithin []int64                     // indexed like sharelag.Ages
	// the partition with most records behind an open transaction, if those are not new
	txnBlocked          *ledger.Account
	hottest             *ledger.Account // the partition with the largest lag
	unstartedPartitions int             // partitions that have records, and have had no acknowledgement

	subscribedMembers, assignedMembers int
	partitionsWithLag                  int
	hasSeveralPartitions               bool
	now                                micros.Time // the log is complete up to this time, if isFullyLogged
	isFullyLogged                      bool        // the log has the work of the whole group, up to now

	arrivalRate, finishRate float64       // recent rates, in records per second
	measuredFor             time.Duration // how far back the rates go at most; 0 if they are unknown
	lagRose                 bool          // between the two broker snapshots
	hasOldRecord            bool          // the old part of the lag cannot be only transaction markers
	hasRepeats              bool          // records were redelivered without a Release
	stalled                 bool          // the lag does not move, although a batch would usually have ended
}

// sumPartitionLags adds up the partitions, or says why that is not possible.
func sumPartitionLags(v *ledger.View, b *backlog) (problem string) {
	b.loneOffsets = map[ledger.LoneOffset]int64{}
	b.olderThan = make([]int64, len(sharelag.Ages))
	b.arrivedWithin = make([]int64, len(sharelag.Ages))
	for _, account := range v.Accounts[b.topic] {
		p := account.Broker
		switch {
		case (p == nil || p.Start < 0) && b.group.Problem != "":
			return "The brokers did not return the lag: " + quoteIfUnprintable(b.group.Problem) + "."
		case p == nil:
			return "The brokers do not list the topic in this group. Unless the topic was deleted, check that these " +
				"brokers are the right cluster, and that the user has Describe on the topic."
		case p.Start >= 0 && p.Lag == nil:
			return "The brokers did not return the lag. That needs Kafka 4.2 or later."
		case p.Log == nil || p.Log.Arrived == nil:
			return fmt.Sprintf("The leader of partition %d did not return its offsets.", account.Index)
		case p.Start < 0:
			records := p.Log.End - p.Log.Start
			recordsWait := records > p.Log.Arrived[ledger.Age10s] || (records > 0 && b.assignedMembers == 0)
			if account.Lowest.IsSet() || recordsWait {
				b.unstartedPartitions++
			}
			continue
		}

		b.partitionsWithLag++
		b.lag += *p.Lag
		b.markers += account.MarkersInLag()
		b.loneOffsets[account.LoneOffset()]++
		if b.hottest == nil || *p.Lag > *b.hottest.Broker.Lag {
			b.hottest = account
		}

		waiting := account.Waiting()
		b.hasOldRecord = b.hasOldRecord || (waiting > p.Log.Arrived[ledger.Age10s] && !account.MayOldLagBeMarkers())
		uncommitted := b.countBehindOpenTxn(account)
		for age, arrived := range p.Log.Arrived {
			b.arrivedWithin[age] += arrived
			b.olderThan[age] += max(waiting-max(arrived, uncommitted), 0)
		}

		if uncommitted > p.Log.Arrived[ledger.Age10s] &&
			(b.txnBlocked == nil || uncommitted > b.countBehindOpenTxn(b.txnBlocked)) {
			b.txnBlocked = account
		}
	}

	switch {
	case b.partitionsWithLag > 0:
		return ""
	case b.group.Problem != "":
		return "The brokers did not return the lag: " + quoteIfUnprintable(b.group.Problem) + "."
	case b.subscribedMembers > 0 && b.assignedMembers == 0:
		return "No member has been assigned a partition of the topic yet. Check that the topic exists, and look " +
			"again in a minute."
	}
	return "The brokers know the lag only after the group's first acknowledgement."
}

// waitingRecords returns the lag without the transaction markers.
func (b *backlog) waitingRecords() int64 {
	return b.lag - b.markers
}

// countBehindOpenTxn counts the offsets that the group's members cannot get because a producer's transaction is open.
func (b *backlog) countBehindOpenTxn(account *ledger.Account) int64 {
	p := account.Broker
	wentOn := max(account.DeliveredEnd(), p.Passed()) > p.Log.End-p.Log.Uncommitted
	if wentOn || b.assignedMembers == 0 || b.group.Config[sharelag.IsolationLevel] == "read_uncommitted" {
		return 0
	}
	return p.Log.Uncommitted
}

// measureBacklogRates measures how fast records arrive and are finished.
func measureBacklogRates(v *ledger.View, b *backlog, work *ledger.Work, row *Topic) {
	b.arrivalRate = b.arrivalRateAt(ledger.Age10s)
	survey := v.Brokers.ForGroup(b.topic.Group.Name)
	if earlier := survey.Earlier; earlier != nil {
		var arrived, finished int64
		for _, account := range v.Accounts[b.topic] {
			now, then := account.Broker, earlier.Partition(b.topic.Group.Name, b.topic.ID, account.Index)
			if now.Lag != nil && then != nil && then.Lag != nil && then.Log != nil {
				arrived += now.Log.End - then.Log.End
				finished += now.Log.End - then.Log.End - (*now.Lag + now.Deleted - *then.Lag - then.Deleted)
			}
		}

		if seconds := survey.At.Sub(earlier.At).Seconds(); seconds >= 1 {
			b.arrivalRate = max(b.arrivalRate, float64(arrived)/seconds) // timestamps may be backdated
			b.finishRate = float64(max(finished, 0)) / seconds
			b.measuredFor = survey.At.Sub(earlier.At)
			b.lagRose = arrived > finished
			b.stalled = finished <= 0 &&
				micros.FromTime(survey.At).Sub(b.lastDeliveryTime(v)) > usualFactor*micros.FromMillis(row.Hold.P90Ms)
		}
	}

	if !b.isFullyLogged {
		return
	}

	// The brokers report the lag and the end at different instants, so they can show progress where there is none.
	quietFor := b.now.Sub(b.lastDeliveryTime(v))
	latest := work.SumOverlapping(b.now.Add(-micros.FromDuration(sharelag.Ages[ledger.Age10s])), b.now.Add(1))
	if latest.Batches == 0 && quietFor > max(usualFactor*micros.FromMillis(row.Hold.P90Ms),
		micros.FromDuration(sharelag.Ages[ledger.Age10s])) {
		b.stalled = true
	}

	// The log covers a longer time, which evens out large batches. The shortest time with a few of them is the latest
	// rate.
	b.measuredFor = slices.Max(sharelag.Ages)

	for _, age := range sharelag.Ages {
		from := max(b.now.Add(-micros.FromDuration(age)), v.Begin,
			min(lastThrottleEnd(v, b.topic.Group.Name), b.now.Add(-ledger.MinTroubleDuration)))
		from = from.Truncate(work.Width)
		recent := work.SumStartingIn(from, b.now)
		b.finishRate = float64(recent.Accepted+recent.Rejected+
			recent.LastReleased) * float64(micros.Second) / float64(max(b.now.Sub(from), 1))
		// One acknowledgement can stand for all the work of a long hold.
		if recent.Batches >= 4*int64(max(b.assignedMembers, 1)) && age >= 2*b.holdP90 {
			break
		}
	}
}

// arrivalRateAt returns the records per second that arrived between an age and the one before it.
func (b *backlog) arrivalRateAt(ageIndex int) (recordsPerSecond float64) {
	records := b.arrivedWithin[ageIndex]
	length := sharelag.Ages[ageIndex]
	if ageIndex > 0 {
		records -= b.arrivedWithin[ageIndex-1]
		length -= sharelag.Ages[ageIndex-1]
	}
	return float64(records) / length.Seconds()
}

// lagTrend compares the latest rates. A batch that takes longer than they were measured for says nothing.
func (b *backlog) lagTrend() Trend {
	switch {
	case b.waitingRecords() == 0, b.measuredFor == 0, b.measuredFor < b.holdP90:
		return NotKnown
	case b.finishRate > rateMargin*b.arrivalRate && !b.stalled:
		return Falls
	case b.arrivalRate > rateMargin*b.finishRate, b.arrivalRate > 0 && b.stalled:
		return Grows
	}
	return Stays
}

// detectSustainedGrowth reports whether more arrives than is finished, and not only in one burst. If so, it returns
// that rate.
func (b *backlog) detectSustainedGrowth() (rate float64, grows bool) {
	exceeds := func(rate float64) bool { return rate > rateMargin*b.finishRate }
	if exceeds(b.arrivalRate) && exceeds(b.arrivalRateAt(ledger.Age30s)) {
		return b.arrivalRate, true
	}

	intervals := 0
	for age := range sharelag.Ages {
		if exceeds(b.arrivalRateAt(age)) {
			intervals++
		}
		rate = float64(b.arrivedWithin[age]) / sharelag.Ages[age].Seconds()
		if intervals >= 3 && exceeds(rate) && b.olderThan[ledger.Age30s] > 0 {
			return rate, true
		}
	}

	return 0, false
}
