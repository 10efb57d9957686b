package story

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// dropSupersededStreams removes the events and gaps of audit plugins whose proxy's built-in log has the record, too.
// log.Gaps must include the gaps that the events report.
func dropSupersededStreams(offset int64, events []*Event, log *Log) (remaining []*Event) {
	extents := map[string]*coverage.Extent{}
	for _, s := range log.Streams {
		extents[s.ID] = &coverage.Extent{From: s.From, To: s.To}
	}
	for _, e := range events {
		extent := extents[e.Stream.ID]
		if _, concernsRecord := offsetEventFrom(e, offset); concernsRecord && extent != nil {
			extent.Members = append(extent.Members, e.Actor.MemberID)
		}
	}

	superseded := coverage.SupersededStreams(extents)
	if len(superseded) == 0 {
		return events
	}

	isSuperseded := func(e *Event) bool { return superseded[e.Stream.ID] }
	log.Gaps = slices.DeleteFunc(slices.Clone(log.Gaps), func(gap coverage.Gap) bool { return superseded[gap.Stream] })
	log.Unanswered = slices.DeleteFunc(slices.Clone(log.Unanswered), isSuperseded)
	return slices.DeleteFunc(slices.Clone(events), isSuperseded)
}

// findLeaseInOtherPluginRun returns nil unless the delivery of a fact has outlasted a process of the audit plugin.
func (history *leaseHistory) findLeaseInOtherPluginRun(f *offsetEvent) *lease {
	holder := f.holder.Value()
	if f.acquiredAt == 0 || !coverage.IsOfPlugin(holder.Stream) {
		return nil
	}

	for _, l := range mostRecentLeases(history.leases) {
		other := l.holder.Value()
		isSameDelivery := l.acquiredAt == f.acquiredAt && other.Member == holder.Member
		if isSameDelivery && coverage.IsSamePlugin(other.Stream, holder.Stream) {
			return l
		}
	}
	return nil
}

// MayMissDeadLetter reports whether an audit plugin may have missed the event about the record's dead letter.
func (s *Story) MayMissDeadLetter() bool {
	return slices.ContainsFunc(s.Gaps, func(gap coverage.Gap) bool { return s.mayMissDeadLetterInGap(&gap) })
}

func (s *Story) mayMissDeadLetterInGap(gap *coverage.Gap) bool {
	if !gap.IsPluginOutage() || s.State != Archived || s.Last.State != Lapsed {
		return false
	}
	last := s.Events[len(s.Events)-1]
	isSoonAfter := !gap.To.Before(last.At()) && gap.From.Sub(last.At()) <= coverage.MaxDeadLetterDelay
	return isSoonAfter && coverage.IsSamePlugin(gap.Stream, last.Origin())
}
