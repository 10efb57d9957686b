package story

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// UnsettledRecord is a record that its own events show as held or waiting. Gaps and other events can make that unknown.
type Open struct {
	Stream  string      // the stream with its latest delivery
	Changed micros.Time // time of that delivery's last event
	Count   int         // how many deliveries the broker may have counted
	Limit   int         // the delivery limit in its events; 0 if they have none, or only assume it
	Held    bool
}

// Doubt returns why the state of the record is unknown, or NoCause.
func (o *Open) Doubt(in *Scope) Cause {
	switch {
	case slices.ContainsFunc(in.Lacks, func(gap coverage.Gap) bool { return o.hiddenBy(&gap, in) }):
		return LinesMissing
	case !o.Held && o.mayBeUsedUp(in):
		return UnansweredFetch
	}
	return NoCause
}

// hiddenBy reports whether the missing events may have changed the state. While a member holds the record, only its own
// proxy sees what happens. Afterwards, any proxy of the group may deliver it.
func (o *Open) hiddenBy(gap *coverage.Gap, in *Scope) bool {
	own := gap.MayConcernStream(o.Stream)
	changed := o.Changed
	if !own {
		changed = changed.Add(-micros.FromDuration(MaxSkew))
	}
	hasNoTimes := gap.To.IsZero() && gap.From.IsZero()
	endedEarlier := !gap.To.IsZero() && micros.FromTime(gap.To) < changed
	if hasNoTimes || endedEarlier {
		return false
	}
	return (own || !o.Held) && gap.MayConcernGroup(in.Group, in.Streams)
}

// mayBeUsedUp reports whether unanswered fetches may have taken all deliveries that the record had left. If no limit is
// known, it may be as low as the highest delivery count that was seen.
func (o *Open) mayBeUsedUp(in *Scope) bool {
	taken, stated := in.Unanswered.DeliveriesUsedSince(o.Changed.Std(), o.Stream, MaxSkew)
	limit := cmp.Or(in.Limit, max(cmp.Or(o.Limit, stated, lowestLimit), in.HighestCount))
	return taken > 0 && int64(o.Count)+taken >= int64(limit)
}
