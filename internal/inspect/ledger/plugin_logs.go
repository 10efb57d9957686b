package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// An audit plugin can miss events, or end, while its proxy goes on. So what its log lacks around such an outage says
// nothing about the records.

// SupersededStreams returns the streams of audit plugins that a built-in log makes needless. For an exact result, read
// the logs again with Options.IgnoredStreams.
func (l *Ledger) SupersededStreams() map[string]bool {
	extents := map[string]*coverage.Extent{}
	for id, s := range l.Streams {
		extents[id] = &coverage.Extent{From: TimeOf(s.firstAt), To: TimeOf(s.Last)}
	}
	for _, m := range l.members {
		if extent := extents[m.Origin.ID]; extent != nil && m.ID != Others {
			extent.Members = append(extent.Members, m.ID)
		}
	}
	return coverage.SupersededStreams(extents)
}

// GapsFromIgnoring returns the times in which only an ignored stream has events of a member. The other ledger has read
// all streams. Two logs of a proxy differ that way if their retention differs.
func (l *Ledger) GapsFromIgnoring(withAllStreams *Ledger) (gaps []coverage.Gap) {
	covered := map[memberName]Span{}
	for _, m := range l.members {
		name := memberName{group: m.Group, id: m.ID}
		covered[name] = extendSpan(covered[name], m.FirstSeen, m.LastSeen)
	}

	uncovered := map[string]Span{} // by stream
	for _, m := range withAllStreams.members {
		stream := m.Origin.ID
		if !l.Options.IgnoredStreams[stream] || m.ID == Others {
			continue
		}
		span := covered[memberName{group: m.Group, id: m.ID}]
		if m.FirstSeen.Add(maxCopyDelay) < span.From {
			uncovered[stream] = extendSpan(uncovered[stream], m.FirstSeen, min(m.LastSeen, span.From))
		}
		if m.LastSeen.Add(-maxCopyDelay) > span.To {
			uncovered[stream] = extendSpan(uncovered[stream], max(m.FirstSeen, span.To), m.LastSeen)
		}
	}

	for _, stream := range slices.Sorted(maps.Keys(uncovered)) {
		gaps = append(gaps, coverage.OnlyInPluginLog(stream, TimeOf(uncovered[stream].From), TimeOf(uncovered[stream].To)))
	}
	return gaps
}

// maxCopyDelay is by how much the time of an event can differ between two logs.
const maxCopyDelay = micros.Second

func extendSpan(s Span, from, to micros.Time) Span {
	return Span{From: min(cmp.Or(s.From, from), from), To: max(s.To, to)}
}

// HasPluginOutage reports whether an audit plugin may have missed events of a group in the period.
func (v *View) HasPluginOutage(group string) bool {
	concernsGroup := func(gap coverage.Gap) bool {
		if !gap.IsPluginOutage() {
			return false
		}
		groups := v.GroupsAffectedBy(gap)
		return groups == nil || slices.Contains(groups, group)
	}

	for _, gaps := range v.GapsByProxy {
		if slices.ContainsFunc(gaps, concernsGroup) {
			return true
		}
	}
	return false
}

// hasPluginOutageDuring reports whether the logs state an outage between two times. An empty proxy means any.
func (v *View) hasPluginOutageDuring(proxy string, from, to micros.Time) bool {
	return slices.ContainsFunc(v.Gaps, func(gap coverage.Gap) bool {
		if !gap.IsPluginOutage() || (proxy != "" && gap.Proxy != proxy) {
			return false
		}

		start := micros.FromTime(gap.From)
		if s := v.Streams[gap.Stream]; s != nil && gap.Kind == coverage.Killed { // the gap has the time of the restart
			start = min(start, s.Last)
		}
		return start <= to && from <= micros.FromTime(gap.To)
	})
}

// mayPluginHaveMissed reports whether the events of a member between two times may have been lost with its log's plugin.
func (v *View) mayPluginHaveMissed(m *Member, from, to micros.Time) bool {
	origin := m.Origin
	if !coverage.IsOfPlugin(origin.ID) {
		return false
	}
	hasEnded := (v.hasEndedWithoutStop(origin) || origin.killedLater) && origin.Last <= to
	return hasEnded || v.hasPluginOutageDuring(coverage.ProxyOf(origin.ID), from, to)
}

// mayPluginHaveMissedEnd reports whether a delivery without a logged end may have had an ordinary acknowledgement.
func (v *View) mayPluginHaveMissedEnd(b *Batch, delivery *deliveryRange, status *story.LeaseStatus) bool {
	lacksEnd := delivery.cause == "" && !status.Ended
	return lacksEnd && v.mayPluginHaveMissed(b.Member, b.Acquired, cmp.Or(status.Until, v.End))
}

// mayPluginHaveMissedDeadLetter is for a dead letter that follows the end of its delivery, in an event of its own.
func (v *View) mayPluginHaveMissedDeadLetter(end *deliveryEnd) bool {
	maxDelay := micros.FromDuration(coverage.MaxDeadLetterDelay)
	origin := end.member.Origin
	mayWriteDeadLetters := origin.DeadLetters || !origin.NamesPolicies
	return mayWriteDeadLetters && v.mayPluginHaveMissed(end.member, end.at, end.at.Add(maxDelay))
}

// findBatchInOtherPluginRun returns nil unless a delivery has outlasted a process of the plugin. Its start and its end
// are then in two streams, and would look like two deliveries.
func (l *Ledger) findBatchInOtherPluginRun(m *Member, acquired micros.Time) *Batch {
	if !coverage.IsOfPlugin(m.stream) {
		return nil
	}

	for _, other := range l.unmatchedAcks.receivers[memberName{group: m.Group, id: m.ID}] {
		if i, found := other.findBatch(acquired); found && coverage.IsSamePlugin(other.stream, m.stream) {
			return other.batches[i]
		}
	}
	return nil
}
