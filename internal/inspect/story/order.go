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

// UnderWay is the longest time that a broker needs for a response, which happens when it has lost its share coordinator.
const UnderWay = 30 * time.Second

// sortIntoDeliveryOrder puts the deliveries of a record in the order in which the broker made them. Sequence numbers decide within a stream, and delivery counts between streams. Counts repeat when the leader changes, and start again when the group is reset. Only then do clocks decide, and byClock is true.
func order(leases []*lease) (byClock bool) {
	if len(leases) < 2 {
		return false
	}
	streams := byStream(leases)
	slices.SortStableFunc(leases, func(a, b *lease) int { return cmp.Compare(a.count, b.count) })
	if countsTell(leases, streams) {
		return false
	}
	byClock = len(streams) > 1
	merging := newMerge(streams)
	var previous *lease
	for i := range leases {
		leases[i] = merging.next(previous)
		if leases[i].count > 0 {
			previous = leases[i]
		}
		for j := i; j > max(0, i-lookBack) && wasUnderWay(leases[j], leases[:j]); j-- {
			leases[j-1], leases[j] = leases[j], leases[j-1]
		}
	}
	return byClock
}

// merge takes deliveries from several streams, one at a time. It compares only streams that have begun, because a long
// story can have thousands of them, one after the other.
type merge struct {
	active  [][]*lease // by the name of the stream, which breaks ties
	pending [][]*lease // by their first delivery
}

func newMerge(streams [][]*lease) *merge {
	slices.SortStableFunc(streams, func(a, b []*lease) int { return cmp.Compare(a[0].began, b[0].began) })
	return &merge{pending: streams}
}

// next removes and returns the delivery that follows previous.
func (m *merge) next(previous *lease) *lease {
	m.activate()
	i := nextStream(m.active, previous)
	first := m.active[i][0]
	m.active[i] = m.active[i][1:]
	if len(m.active[i]) == 0 {
		m.active = slices.Delete(m.active, i, i+1)
	}
	return first
}

// activate adds the streams whose first delivery may be the earliest by the clocks.
func (m *merge) activate() {
	earliest := micros.Time(math.MaxInt64)
	for _, stream := range m.active {
		earliest = min(earliest, stream[0].began)
	}
	for len(m.pending) > 0 {
		stream := m.pending[0]
		earliest = min(earliest, stream[0].began)
		if stream[0].began > earliest.Add(micros.FromDuration(MaxSkew)) {
			return
		}
		at, _ := slices.BinarySearchFunc(m.active, stream, func(a, b []*lease) int {
			return cmp.Compare(a[0].holder.Value().Stream, b[0].holder.Value().Stream)
		})
		m.active = slices.Insert(m.active, at, stream)
		m.pending = m.pending[1:]
	}
}

// byStream returns the deliveries of each stream, in the order in which its proxy saw them.
func byStream(leases []*lease) (streams [][]*lease) {
	all := slices.Clone(leases)
	slices.SortStableFunc(all, func(a, b *lease) int {
		if c := cmp.Compare(a.holder.Value().Stream, b.holder.Value().Stream); c != 0 {
			return c
		}
		if a.seq > 0 && b.seq > 0 { // a clock can be set back
			return cmp.Compare(a.seq, b.seq)
		}
		return cmp.Compare(a.began, b.began)
	})
	for first, i := 0, 1; i <= len(all); i++ {
		if i == len(all) || all[i].holder.Value().Stream != all[first].holder.Value().Stream {
			streams = append(streams, all[first:i])
			first = i
		}
	}
	return streams
}

// countsTell reports whether nothing contradicts the order of the counts. A delivery that gave the record back explains
// the next one, whatever the clocks say. Any other may be from after a reset, if it is much later.
func countsTell(byCount []*lease, streams [][]*lease) bool {
	for i, l := range byCount[:len(byCount)-1] {
		next := byCount[i+1]
		mayFollowReset := (!l.ended || l.state.Settled()) && l.began > next.began.Add(micros.FromDuration(MaxSkew))
		if l.count == 0 || l.count == next.count || mayFollowReset {
			return false
		}
	}
	return !slices.ContainsFunc(streams, func(s []*lease) bool {
		return !slices.IsSortedFunc(s, func(a, b *lease) int { return cmp.Compare(a.count, b.count) })
	})
}

// nextStream returns the stream whose first delivery comes next. Of those that may be the earliest by the clocks, it is
// the one that continues the previous delivery best.
func nextStream(streams [][]*lease, previous *lease) (best int) {
	for i, s := range streams {
		if s[0].began < streams[best][0].began {
			best = i
		}
	}
	lowest := int16(0) // the lowest delivery count that can follow, because a reset takes time
	expectsRedelivery := previous != nil && !previous.state.Settled() && !previous.isLast()
	if expectsRedelivery && streams[best][0].began < previous.changed.Add(micros.FromDuration(MaxSkew)) {
		lowest = previous.count
		if previous.answered { // the broker has stored that count
			lowest++
		}
	}
	horizon := streams[best][0].began.Add(micros.FromDuration(MaxSkew))
	for i, s := range streams {
		if s[0].began <= horizon && precedes(s[0], streams[best][0], lowest) {
			best = i
		}
	}
	return best
}

// precedes reports whether a came before b, for deliveries at about the same time through different proxies.
func precedes(a, b *lease, lowest int16) bool {
	switch {
	case a.count == 0 || b.count == 0:
		if a.state.Settled() != b.state.Settled() && !a.is(notHeld) && !b.is(notHeld) {
			return b.state.Settled()
		}
	case a.count < lowest != (b.count < lowest):
		return b.count < lowest
	case a.count != b.count:
		return a.count < b.count
	case a.answered != b.answered: // a count repeats only if the broker has stored nothing about it
		return b.answered
	case a.is(comesAgain|brokerClosed) != b.is(comesAgain|brokerClosed):
		return a.is(comesAgain | brokerClosed)
	}
	return a.began < b.began
}

// wasResponseOvertaken reports whether the broker made delivery l before the last lease in before, although its fetch response arrived later. Otherwise, a count that does not rise means a new leader or a reset.
func wasUnderWay(l *lease, before []*lease) bool {
	last := before[len(before)-1]
	switch {
	case l.count == 0 || l.count > last.count || l.began > last.changed.Add(micros.FromDuration(UnderWay)):
		return false
	case l.count < last.count && !hasCount(before[:len(before)-1], l.count):
		return true
	}
	isFromFormerLeader := l.broker != last.broker && l.is(comesAgain|brokerClosed)
	return last.answered && !l.answered && (l.count > 1 || isFromFormerLeader)
}

// hasCount reports whether one of the deliveries since the record was last settled has this count.
func hasCount(leases []*lease, count int16) bool {
	for _, l := range slices.Backward(recent(leases)) {
		if l.state.Settled() {
			return false
		}
		if l.count == count {
			return true
		}
	}
	return false
}

// markOvertaken finds deliveries whose response took so long that the broker had made the next one when the member acknowledged. Such an acknowledgement seems to be in time and may get no error, but has no effect.
func markOvertaken(ordered []*lease) {
	for i := 1; i < len(ordered); i++ {
		l := ordered[i-1]
		next := ordered[i]
		overtaken := next.began < l.changed
		if l.holder.Value().Stream != next.holder.Value().Stream {
			overtaken = l.state.Settled() && next.began < l.changed.Add(micros.FromDuration(MaxSkew))
		}
		countRose := l.count > 0 && next.count > l.count
		if overtaken && l.answered && countRose {
			l.state = Lapsed
			l.overtaken = true
		}
	}
}

// ambiguous reports whether another delivery than last may be the latest, and has ended differently. That needs a
// reset of the group between two deliveries that are closer than the clocks of their proxies agree.
func ambiguous(ordered []*lease, last *lease) bool {
	if !wasReset(ordered, last) {
		return false
	}
	// by count
	deliveries := map[int16]int{}
	returned := map[int16]int{}
	for _, l := range ordered {
		deliveries[l.count]++
		if l.state.Waiting() {
			returned[l.count]++
		}
	}
	passed := map[string]bool{last.holder.Value().Stream: true} // only the latest delivery of a stream can be it
	for _, l := range slices.Backward(ordered) {
		stream := l.holder.Value().Stream
		if l.count == 0 || passed[stream] {
			continue
		}
		passed[stream] = true
		hasNoRedelivery := l.answered && l.count >= last.count && deliveries[l.count+1] < returned[l.count]
		final := l.state.Settled() || hasNoRedelivery
		mayBeLater := l.began > last.began.Add(-micros.FromDuration(MaxSkew))
		endedDifferently := l.state != last.state || l.isLast() != last.isLast()
		if final && mayBeLater && endedDifferently {
			return true
		}
	}
	return false
}

// wasReset reports whether the broker has forgotten what it had stored about the record: a count, or that it is settled.
func wasReset(ordered []*lease, last *lease) bool {
	stored := map[int16]bool{}
	for _, l := range ordered {
		if !l.answered || l.overtaken || l.count == 0 {
			continue
		}
		if stored[l.count] || l != last && l.state.Settled() {
			return true
		}
		stored[l.count] = true
	}
	return false
}
