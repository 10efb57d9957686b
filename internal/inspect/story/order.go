package story

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// MaxSkew is how far the clocks of two proxies may differ where delivery counts cannot tell the order.
const MaxSkew = 5 * time.Second

// MaxResponseDelay is the longest time that a broker needs for a response, which happens when it has lost its share
// coordinator.
const MaxResponseDelay = 30 * time.Second

// sortIntoDeliveryOrder puts the deliveries of a record in the order in which the broker made them. Sequence numbers
// decide within a stream, and delivery counts between streams. Counts repeat when the leader changes, and start again
// when the group is reset. Only then do clocks decide, and orderedByClock is true.
func sortIntoDeliveryOrder(leases []*lease) (byClock bool) {
	if len(leases) < 2 {
		return false
	}

	streams := groupLeasesByStream(leases)
	slices.SortStableFunc(leases, func(a, b *lease) int { return cmp.Compare(a.deliveryCount, b.deliveryCount) })
	if isDeliveryCountOrderConsistent(leases, streams) {
		return false
	}

	byClock = len(streams) > 1
	merging := newStreamMerger(streams)
	var previous *lease
	for i := range leases {
		leases[i] = merging.popNextLease(previous)
		if leases[i].deliveryCount > 0 {
			previous = leases[i]
		}
		for j := i; j > max(0, i-maxLookBackLeases) && wasResponseOvertaken(leases[j], leases[:j]); j-- {
			leases[j-1], leases[j] = leases[j], leases[j-1]
		}
	}

	return byClock
}

// streamMerger takes deliveries from several streams, one at a time. It compares only streams that have begun, because
// a long story can have thousands of them, one after the other.
type streamMerger struct {
	active  [][]*lease // by the name of the stream, which breaks ties
	pending [][]*lease // by their first delivery
}

func newStreamMerger(streams [][]*lease) *streamMerger {
	slices.SortStableFunc(streams, func(a, b []*lease) int { return cmp.Compare(a[0].startedAt, b[0].startedAt) })
	return &streamMerger{pending: streams}
}

// popNextLease removes and returns the delivery that follows previous.
func (m *streamMerger) popNextLease(previous *lease) *lease {
	m.activateDueStreams()
	i := pickNextStream(m.active, previous)
	first := m.active[i][0]
	m.active[i] = m.active[i][1:]
	if len(m.active[i]) == 0 {
		m.active = slices.Delete(m.active, i, i+1)
	}
	return first
}

// activateDueStreams adds the streams whose first delivery may be the earliest by the clocks.
func (m *streamMerger) activateDueStreams() {
	earliest := micros.Time(math.MaxInt64)
	for _, stream := range m.active {
		earliest = min(earliest, stream[0].startedAt)
	}

	for len(m.pending) > 0 {
		stream := m.pending[0]
		earliest = min(earliest, stream[0].startedAt)
		if stream[0].startedAt > earliest.Add(micros.FromDuration(MaxSkew)) {
			return
		}
		at, _ := slices.BinarySearchFunc(m.active, stream, func(a, b []*lease) int {
			return cmp.Compare(a[0].holder.Value().Stream, b[0].holder.Value().Stream)
		})
		m.active = slices.Insert(m.active, at, stream)
		m.pending = m.pending[1:]
	}
}

// groupLeasesByStream returns the deliveries of each stream, in the order in which its proxy saw them.
func groupLeasesByStream(leases []*lease) (streams [][]*lease) {
	all := slices.Clone(leases)
	slices.SortStableFunc(all, func(a, b *lease) int {
		if c := cmp.Compare(a.holder.Value().Stream, b.holder.Value().Stream); c != 0 {
			return c
		}
		if a.seq > 0 && b.seq > 0 { // a clock can be set back
			return cmp.Compare(a.seq, b.seq)
		}
		return cmp.Compare(a.startedAt, b.startedAt)
	})

	for first, i := 0, 1; i <= len(all); i++ {
		if i == len(all) || all[i].holder.Value().Stream != all[first].holder.Value().Stream {
			streams = append(streams, all[first:i])
			first = i
		}
	}
	return streams
}

// isDeliveryCountOrderConsistent reports whether nothing contradicts the order of the counts. A delivery that gave the
// record back explains the next one, whatever the clocks say. Any other may be from after a reset, if it is much later.
func isDeliveryCountOrderConsistent(byCount []*lease, streams [][]*lease) bool {
	for i, l := range byCount[:len(byCount)-1] {
		next := byCount[i+1]
		mayFollowReset := (!l.ended || l.state.Settled()) &&
			l.startedAt > next.startedAt.Add(micros.FromDuration(MaxSkew))
		if l.deliveryCount == 0 || l.deliveryCount == next.deliveryCount || mayFollowReset {
			return false
		}
	}
	return !slices.ContainsFunc(streams, func(s []*lease) bool {
		return !slices.IsSortedFunc(s, func(a, b *lease) int { return cmp.Compare(a.deliveryCount, b.deliveryCount) })
	})
}

// pickNextStream returns the stream whose first delivery comes next. Of those that may be the earliest by the clocks,
// it is the one that continues the previous delivery best.
func pickNextStream(streams [][]*lease, previous *lease) (best int) {
	for i, s := range streams {
		if s[0].startedAt < streams[best][0].startedAt {
			best = i
		}
	}

	minCount := int16(0) // the lowest delivery count that can follow, because a reset takes time
	expectsRedelivery := previous != nil && !previous.state.Settled() && !previous.endedAtDeliveryLimit()
	if expectsRedelivery && streams[best][0].startedAt < previous.changedAt.Add(micros.FromDuration(MaxSkew)) {
		minCount = previous.deliveryCount
		if previous.ackApplied { // the broker has stored that count
			minCount++
		}
	}

	horizon := streams[best][0].startedAt.Add(micros.FromDuration(MaxSkew))
	for i, s := range streams {
		if s[0].startedAt <= horizon && wasDeliveredBefore(s[0], streams[best][0], minCount) {
			best = i
		}
	}
	return best
}

// wasDeliveredBefore reports whether a came before b, for deliveries at about the same time through different proxies.
func wasDeliveredBefore(a, b *lease, minCount int16) bool {
	switch {
	case a.deliveryCount == 0 || b.deliveryCount == 0:
		if a.state.Settled() != b.state.Settled() && !a.hasAny(flagNotHeld) && !b.hasAny(flagNotHeld) {
			return b.state.Settled()
		}
	case a.deliveryCount < minCount != (b.deliveryCount < minCount):
		return b.deliveryCount < minCount
	case a.deliveryCount != b.deliveryCount:
		return a.deliveryCount < b.deliveryCount
	case a.ackApplied != b.ackApplied: // a count repeats only if the broker has stored nothing about it
		return b.ackApplied
	case a.hasAny(flagRedelivers|flagBrokerClosed) != b.hasAny(flagRedelivers|flagBrokerClosed):
		return a.hasAny(flagRedelivers | flagBrokerClosed)
	}

	return a.startedAt < b.startedAt
}

// wasResponseOvertaken reports whether the broker made delivery l before the last lease in before, although its fetch
// response arrived later. Otherwise, a count that does not rise means a new leader or a reset.
func wasResponseOvertaken(l *lease, before []*lease) bool {
	last := before[len(before)-1]
	switch {
	case l.deliveryCount == 0 || l.deliveryCount > last.deliveryCount ||
		l.startedAt > last.changedAt.Add(micros.FromDuration(MaxResponseDelay)):
		return false
	case l.deliveryCount < last.deliveryCount && !hasDeliveryCountSinceSettled(before[:len(before)-1], l.deliveryCount):
		return true
	}
	isFromFormerLeader := l.broker != last.broker && l.hasAny(flagRedelivers|flagBrokerClosed)
	return last.ackApplied && !l.ackApplied && (l.deliveryCount > 1 || isFromFormerLeader)
}

// hasDeliveryCountSinceSettled reports whether one of the deliveries since the record was last settled has this count.
func hasDeliveryCountSinceSettled(leases []*lease, count int16) bool {
	for _, l := range slices.Backward(mostRecentLeases(leases)) {
		if l.state.Settled() {
			return false
		}
		if l.deliveryCount == count {
			return true
		}
	}
	return false
}

// markOvertakenLeases finds deliveries whose response took so long that the broker had made the next one when the
// member acknowledged. Such an acknowledgement seems to be in time and may get no error, but has no effect.
func markOvertakenLeases(ordered []*lease) {
	for i := 1; i < len(ordered); i++ {
		l := ordered[i-1]
		next := ordered[i]
		overtaken := next.startedAt < l.changedAt
		if l.holder.Value().Stream != next.holder.Value().Stream {
			overtaken = l.state.Settled() && next.startedAt < l.changedAt.Add(micros.FromDuration(MaxSkew)) &&
				!isOfAnotherPass(l, next, ordered[:i-1])
		}
		countRose := l.deliveryCount > 0 && next.deliveryCount > l.deliveryCount
		if overtaken && l.ackApplied && countRose {
			l.state = Lapsed
			l.overtaken = true
		}
	}
}

// isOfAnotherPass reports whether an earlier delivery gave the record back for next, and the broker of l knew that. It
// would not have repeated a count then, so a reset of the group lies between l and next.
func isOfAnotherPass(l, next *lease, earlier []*lease) bool {
	for _, e := range slices.Backward(mostRecentLeases(earlier)) {
		if e.state.Settled() { // its pass is complete
			return false
		}
		hasSameLeader := e.broker == l.broker && !e.hasAny(flagRedelivers|flagBrokerClosed)
		if e.deliveryCount == next.deliveryCount-1 && e.state.Waiting() && (e.ackApplied || hasSameLeader) {
			return true
		}
	}
	return false
}

// isLastDeliveryAmbiguous reports whether another delivery than last may be the latest, and has ended differently. That
// needs a reset of the group between two deliveries that are closer than the clocks of their proxies agree.
func isLastDeliveryAmbiguous(ordered []*lease, last *lease) bool {
	if !wasGroupReset(ordered, last) {
		return false
	}

	// by count
	deliveries := map[int16]int{}
	returned := map[int16]int{}
	for _, l := range ordered {
		deliveries[l.deliveryCount]++
		if l.state.Waiting() {
			returned[l.deliveryCount]++
		}
	}

	passed := map[string]bool{last.holder.Value().Stream: true} // only the latest delivery of a stream can be it
	for _, l := range slices.Backward(ordered) {
		stream := l.holder.Value().Stream
		if l.deliveryCount == 0 || passed[stream] {
			continue
		}

		passed[stream] = true
		hasNoRedelivery := l.ackApplied && l.deliveryCount >= last.deliveryCount &&
			deliveries[l.deliveryCount+1] < returned[l.deliveryCount]

		final := l.state.Settled() || hasNoRedelivery
		mayBeLater := l.lastCertainTime() > last.lastCertainTime().Add(-micros.FromDuration(MaxSkew))
		endedDifferently := l.state != last.state || l.endedAtDeliveryLimit() != last.endedAtDeliveryLimit()
		if final && mayBeLater && endedDifferently {
			return true
		}
	}

	return false
}

// lastCertainTime returns the latest time at which the member is known to have held the record.
func (l *lease) lastCertainTime() micros.Time {
	if l.ackApplied {
		return l.changedAt
	}
	return l.startedAt
}

// wasGroupReset reports whether the broker has forgotten what it had stored about the record: a count, or that it is
// settled.
func wasGroupReset(ordered []*lease, last *lease) bool {
	stored := map[int16]bool{}
	for _, l := range ordered {
		if !l.ackApplied || l.overtaken || l.deliveryCount == 0 {
			continue
		}
		if stored[l.deliveryCount] || (l != last && l.state.Settled()) {
			return true
		}
		stored[l.deliveryCount] = true
	}
	return false
}
