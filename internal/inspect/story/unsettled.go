package story

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// UnsettledRecord is a record that its own events show as held or waiting. Gaps and other events can make that unknown.
type UnsettledRecord struct {
	Stream  string      // the stream with its latest delivery
	Changed micros.Time // time of that delivery's last event
	Count   int         // how many deliveries the broker may have counted
	Limit   int         // the delivery limit in its events; 0 if they have none, or only assume it
	Held    bool
}

// UnknownCause returns why the state of the record is unknown, or NoCause.
func (r *UnsettledRecord) UnknownCause(scope *Scope) Cause {
	switch {
	case slices.ContainsFunc(scope.Gaps, func(gap coverage.Gap) bool { return r.mayHaveChangedInGap(&gap, scope) }):
		return EventsMissing
	case !r.Held && r.mayHaveExhaustedDeliveries(scope):
		return UnansweredFetch
	}
	return NoCause
}

// mayHaveChangedInGap reports whether the missing events may have changed the state. While a member holds the record,
// only its own proxy sees what happens. Afterwards, any proxy of the group may deliver it.
func (r *UnsettledRecord) mayHaveChangedInGap(gap *coverage.Gap, scope *Scope) bool {
	own := gap.MayConcernStream(r.Stream)
	changed := r.Changed
	if !own {
		changed = changed.Add(-micros.FromDuration(MaxSkew))
	}
	hasNoTimes := gap.To.IsZero() && gap.From.IsZero()
	endedEarlier := !gap.To.IsZero() && micros.FromTime(gap.To) < changed
	if hasNoTimes || endedEarlier {
		return false
	}
	return (own || !r.Held) && gap.MayConcernGroup(scope.Group, scope.Streams)
}

// mayHaveExhaustedDeliveries reports whether unanswered fetches may have taken all deliveries that the record had left.
// If no limit is known, it may be as low as the highest delivery count that was seen.
func (r *UnsettledRecord) mayHaveExhaustedDeliveries(scope *Scope) bool {
	taken, stated := scope.Unanswered.DeliveriesUsedSince(r.Changed.Std(), r.Stream, MaxSkew)
	limit := cmp.Or(scope.Limit, max(cmp.Or(r.Limit, stated, minDeliveryLimit), scope.HighestCount))
	return taken > 0 && int64(r.Count)+taken >= int64(limit)
}
