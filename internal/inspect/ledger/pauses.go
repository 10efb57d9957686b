package ledger

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file keeps the times in which a partition had deliveries. The cells cannot tell those, because their intervals
// grow with the log.

// minPause is above what a restart of a proxy, a member or a broker takes.
const minPause = 10 * micros.Second

// With random arrivals, one gap in 20,000 has room for minMissedDeliveries.
const minMissedDeliveries = 10

// deliveryBurst is a run of deliveries from a partition without a pause. A queue that always flows has only one.
type deliveryBurst struct {
	from, to        micros.Time
	deliveries      int64
	lowest, highest int64 // offsets
	firstSize       int64 // records in its first delivery
	firstOffset     int64 // the lowest offset of its first delivery
	first, last     session

	longestMergedPause micros.Duration // see mergeBurstsAcrossShortPauses
}

// session is a member at a broker.
type session struct {
	Member *Member
	Broker int32
}

// merge adds a burst that does not begin earlier.
func (b *deliveryBurst) merge(later *deliveryBurst) {
	if later.to != b.to { // or else it is another range of the same response
		b.deliveries += later.deliveries
	}
	if later.to == b.from {
		b.firstSize += later.firstSize
		b.firstOffset = min(b.firstOffset, later.firstOffset)
	}
	b.longestMergedPause = max(b.longestMergedPause, later.longestMergedPause, later.from.Sub(b.to))
	if later.to >= b.to {
		b.to = later.to
		b.last = later.last
	}
	b.lowest = min(b.lowest, later.lowest)
	b.highest = max(b.highest, later.highest)
}

// countBurstsStartedBy counts the bursts that have begun by a time.
func (p *Partition) countBurstsStartedBy(at micros.Time) int {
	return sort.Search(len(p.bursts), func(i int) bool { return p.bursts[i].from > at })
}

// addToDeliveryBursts adds a delivery. They may come in any order.
func (l *Ledger) addToDeliveryBursts(b *Batch, delivery *deliveryRange) {
	p := delivery.partition
	in := session{Member: b.Member, Broker: p.leader}
	one := deliveryBurst{
		from:        b.Acquired,
		to:          b.Acquired,
		deliveries:  1,
		lowest:      delivery.first,
		highest:     delivery.last,
		firstSize:   delivery.size(),
		firstOffset: delivery.first,
		first:       in,
		last:        in,
	}

	i := p.countBurstsStartedBy(one.from) - 1
	if i >= 0 && one.from.Sub(p.bursts[i].to) < minPause {
		p.bursts[i].merge(&one)
	} else {
		i++
		p.bursts = slices.Insert(p.bursts, i, one)
		l.Used.Bursts++
	}

	if i+1 < len(p.bursts) && p.bursts[i+1].from.Sub(p.bursts[i].to) < minPause {
		p.bursts[i].merge(&p.bursts[i+1])
		p.bursts = slices.Delete(p.bursts, i+1, i+2)
		l.Used.Bursts--
	}
}

// mergeBurstsAcrossShortPauses joins bursts across the shorter half of the pauses.
func (p *Partition) mergeBurstsAcrossShortPauses() {
	var lengths []micros.Duration
	for i := 1; i < len(p.bursts); i++ {
		lengths = append(lengths, p.bursts[i].from.Sub(p.bursts[i-1].to))
	}

	slices.Sort(lengths)
	median := lengths[(len(lengths)-1)/2]
	kept := []deliveryBurst{p.bursts[0]}
	for _, b := range p.bursts[1:] {
		if last := &kept[len(kept)-1]; b.from.Sub(last.to) <= median {
			last.merge(&b)
		} else {
			kept = append(kept, b)
		}
	}

	p.bursts = kept
}

// Pause is a time in which a partition had no delivery, although it usually has many. It goes on if the log ends with
// it.
type Pause struct {
	Span
	Partition    *Partition
	session             // the session of the last delivery before the pause
	upstream     string // the address of that broker
	Closed       bool   // the member closed its session in it
	Fetched      bool   // brokers responded to the fetches of that member, or of the next, in its middle
	KnowsFetches bool   // the log would show that
	// it goes on in the log, and the brokers say that records have waited in it, and are settled by now
	Waited bool
	// NothingWaited says that the partition had no record to deliver, as far as the brokers and the log show.
	NothingWaited bool
}

// PausesOf returns the pauses of a topic that reach into the period, without the time in which a limit has caused them.
func (v *View) PausesOf(t *Topic) (all []Pause) {
	for _, account := range v.Accounts[t] {
		var flowed micros.Duration
		var deliveries int64
		var paused micros.Duration // since the flow began
		for i, before := range account.bursts {
			p := Pause{
				Span:      Span{From: before.to, To: v.LogCompleteUntil(t), Ongoing: true},
				Partition: account.Partition,
				session:   before.last,
			}

			after := deliveryBurst{first: before.last}
			if i+1 < len(account.bursts) {
				after = account.bursts[i+1]
				p.Span = Span{From: before.to, To: after.from}
			}
			if paused > flowed || before.to.Sub(before.from) >= micros.Minute {
				flowed = 0
				deliveries = 0
				paused = 0
			}

			flowed += before.to.Sub(before.from)
			deliveries += before.deliveries
			if r := p.Member.routeToBroker(p.Broker); r != nil {
				p.upstream = r.upstream
			}

			if unlimited := v.longestPauseWithoutLimit(&p, after.first.Member); unlimited != p.Span {
				if unlimited.Length() < MinTroubleDuration { // members need a while to rejoin
					continue
				}
				p.Span = unlimited
			}

			// A queue that pauses more than it flows may work on a schedule. An outage is no part of that.
			interrupted := flowed >= minPause && v.beginsWithOutage(&p)
			if !interrupted {
				paused += p.Length()
			}

			unusual := (interrupted || flowed >= min(micros.Minute, p.Length())) &&
				deliveries*int64(p.Length()/micros.Second) >= minMissedDeliveries*int64(flowed/micros.Second)
			inOtherLog := after.lowest-before.highest > minMissedDeliveries
			isReportable := p.To > v.From && p.Length() >= minPause
			if !isReportable || !unusual || inOtherLog {
				continue
			}

			middle := p.From.Add(p.Length() / 2)
			for _, s := range []session{before.last, after.first} {
				p.Fetched = p.Fetched || v.bestFetchResult(s, Span{From: middle, To: middle}) != noFetch
			}

			p.Closed = before.to <= p.Member.ClosedAt && p.Member.ClosedAt <= p.To // also under a limit before it
			tracksAllFetches := v.Options.Topic == "" && p.From > v.fetches.evictedAt && p.Member.ID != Others
			complete := tracksAllFetches && t.hasAcquireEvents && p.Member.Origin.logsFetches
			due := !p.Ongoing || p.Length() >= 3*micros.Minute // the event about its middle comes up to a minute late
			p.KnowsFetches = complete && due && !v.hasLogGapDuring(p.Member, p.Span)
			p.Waited = p.Ongoing && v.hasSettledOldRecordsAfterLogEnd(account, p.To)
			if i+1 < len(account.bursts) {
				p.NothingWaited = v.hasNothingWaitedBetween(account, &p, &before, &after)
			} else {
				p.NothingWaited = isNothingWaiting(account, &p)
			}
			all = append(all, p)
		}
	}

	return all
}

// isNothingWaiting is for a pause that goes on. Without the brokers, the log must explain the pause, and show no
// record that waits.
func isNothingWaiting(account *Account, p *Pause) bool {
	if !account.Broker.HasLag() || account.Broker.Log.Arrived == nil {
		return (p.Fetched || p.Closed) && account.Balance.Waiting == 0
	}
	return !p.Waited && account.Waiting() <= account.Broker.Log.Arrived[Age10s]
}

// hasNothingWaitedBetween is for a pause that has ended. It goes by when the next record has arrived. If the brokers do
// not tell, fetches must have had responses in its middle, or no records later, and the next delivery must not look
// like a backlog.
func (v *View) hasNothingWaitedBetween(account *Account, p *Pause, before, after *deliveryBurst) bool {
	if after.lowest <= before.highest { // a record was left from before
		return false
	}

	if account.Broker != nil && account.Broker.Log != nil {
		if v.Brokers.EndBy(account.Broker, after.from.Add(-minPause/2)) > after.lowest {
			return false
		}
		if v.Brokers.FirstSince(account.Broker, after.from.Add(-minPause)) <= after.lowest {
			return true
		}
	}

	const minBacklogFactor = 10
	usualSize := (before.highest - before.lowest + 1) / before.deliveries
	hasFetched := p.Fetched || v.hasEmptyFetchBetween(p.From.Add(p.Length()/2), before, after)
	return hasFetched && after.firstSize < minBacklogFactor*max(usualSize, before.firstSize)
}

// timesBeforeLongestPausesEnd returns the times at which the ends of the partitions tell whether records have waited in
// the longest pauses.
func (l *ledgerState) timesBeforeLongestPausesEnd(maxTimes int) []micros.Time {
	lengths := map[micros.Time]micros.Duration{}
	for _, p := range l.partitions {
		for i := 1; i < len(p.bursts); i++ {
			before, end := &p.bursts[i-1], p.bursts[i].from
			if before.deliveries >= minMissedDeliveries && end > l.Since {
				at := end.Add(-minPause / 2).Truncate(minPause / 2) // partitions that resume together share it
				lengths[at] = max(lengths[at], end.Sub(before.to))
			}
		}
	}

	times := slices.SortedFunc(maps.Keys(lengths), func(a, b micros.Time) int {
		return cmp.Or(cmp.Compare(lengths[b], lengths[a]), cmp.Compare(a, b))
	})
	return times[:min(len(times), maxTimes)]
}

// hasSettledOldRecordsAfterLogEnd reports whether the group has settled records beyond the log that had waited long at
// its end. The lag no longer shows them, and the log does not show them yet.
func (v *View) hasSettledOldRecordsAfterLogEnd(account *Account, logEnd micros.Time) bool {
	recent := slices.IndexFunc(account.Holes, func(h unloggedRange) bool {
		return h.First == account.DeliveredEnd() && (h.Kind == holeRecent || h.Kind == HoleLate)
	})
	if recent < 0 { // other holes have their own classification
		return false
	}

	settled := account.Holes[recent]
	log := account.firstSnapshot.Log // the first snapshot is the closest to the end of the log
	for age, younger := range log.Arrived {
		if v.QueriedAt.Add(-micros.FromDuration(sharelag.Ages[age])) <= logEnd.Add(-minPause) {
			lastOld := min(log.End-younger-1, settled.Last)
			return lastOld > settled.First // a single one may be a marker
		}
	}
	return false
}

// longestPauseWithoutLimit returns the longest part of a pause that no limit explains. If a limited member was replaced
// meanwhile, a rule that selects members has then met only the next one.
func (v *View) longestPauseWithoutLimit(p *Pause, nextReceiver *Member) Span {
	unlimited := v.LongestUnlimited(p.Member, p.Span)
	if unlimited == p.Span {
		return unlimited
	}
	return v.LongestUnlimited(nextReceiver, unlimited)
}

// hasLogGapDuring reports whether the log of a member's proxy has a gap in a span.
func (v *View) hasLogGapDuring(m *Member, during Span) bool {
	return slices.ContainsFunc(slices.Concat(v.GapsByProxy[m.Client.Proxy], v.GapsByProxy[""]),
		func(g coverage.Gap) bool {
			return micros.FromTime(g.From) <= during.To && (g.To.IsZero() || micros.FromTime(g.To) >= during.From)
		})
}
