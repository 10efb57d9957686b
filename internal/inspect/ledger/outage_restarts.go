package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file follows an outage across the restarts of a proxy, each of whose runs sees only a part of it.

// recordOutageSinceStart applies a status. A proxy logs the loss of all brokers only after half a minute, so a run that
// starts in an outage may end, or reach a broker, without that event.
func (s *Stream) recordOutageSinceStart(at micros.Time, status *proxystatus.Status) {
	const loggedAfter = 30 * micros.Second
	startedAt := micros.FromTime(status.Started)
	isUnused := len(s.served)+len(s.waited) == 0
	i := slices.IndexFunc(s.outages, func(o outage) bool { return o.broker == "" })

	switch {
	case i < 0 && status.NoBroker && !status.Stopping && isUnused && at < startedAt.Add(loggedAfter):
		s.outages = append(s.outages, outage{from: startedAt, isFromStatus: true})
	case i >= 0 && !status.NoBroker && s.outages[i].isFromStatus && s.outages[i].to == 0:
		s.outages[i].to = at
	}
}

// lastingOutagesOfProxies returns the outage of each proxy, across its runs. It leaves out what may be a slow start: a
// brief outage that the proxy has not logged as one.
func (o *SharedOutage) lastingOutagesOfProxies() (joined []ProxyOutage) {
	latest := map[string]int{} // index in joined, by proxy
	for _, part := range o.Parts {
		i, isKnown := latest[part.Proxy]
		if !isKnown || !joined[i].Overlaps(part.Span) {
			latest[part.Proxy] = len(joined)
			joined = append(joined, part)
			continue
		}
		joined[i].Span = joined[i].With(part.Span)
		joined[i].isFromStatus = joined[i].isFromStatus && part.isFromStatus
	}
	return slices.DeleteFunc(joined, func(own ProxyOutage) bool {
		return own.isFromStatus && own.Length() < MinTroubleDuration
	})
}

// isOutageSinceStart reports whether a run has had an outage from its first attempt to connect.
func (s *Stream) isOutageSinceStart(o outage) bool {
	return o.from < s.startedAt.Add(outageDetectionDelay)
}

// isRestartOf tells a restart from a proxy that was switched off for a while, whose records wait for that reason.
func (s *Stream) isRestartOf(previous *Stream) bool {
	const longestBackoff = 6 * micros.Minute // Kubernetes waits up to five minutes
	return s.startedAt.Sub(previous.Last) < longestBackoff
}

// lastResponseTime returns when a broker was last seen to respond to a member of a run, or else its last event.
func (s *Stream) lastResponseTime() (at micros.Time) {
	for _, groups := range []groupTimes{s.served, s.waited} {
		for _, latest := range groups {
			at = max(at, latest)
		}
	}
	return cmp.Or(at, s.Last)
}

// endOfOutageAtRunEnd is for a run that has ended during an outage. That goes on if the next run starts in one.
func (s *Stream) endOfOutageAtRunEnd(next *Stream) micros.Time {
	followsAtOnce := next != nil && next.startedAt.Sub(s.Last) < MinTroubleDuration
	if followsAtOnce && slices.ContainsFunc(next.outages, next.isOutageSinceStart) {
		return next.startedAt
	}
	return s.Last
}

// continuationInNextRun returns the outage as which the next run of a proxy has seen an outage, or nil.
func (v *View) continuationInNextRun(t *Topic, run *Stream, o outage) *outage {
	next := v.neighbours[run].next
	if next == nil || !next.isRestartOf(run) {
		return nil
	}

	i := slices.IndexFunc(next.outages, func(later outage) bool {
		if later.broker == "" {
			return next.isOutageSinceStart(later)
		}
		// A run tries a single broker only once a member has reconnected, after its back-off.
		isEarly := later.from < next.startedAt.Add(micros.Minute)
		return later.broker == o.broker && isEarly && !v.hasRespondedOnlyBefore(t.Group.Name, next, later)
	})
	if i < 0 {
		return nil
	}
	return &next.outages[i]
}

// hasRespondedOnlyBefore reports whether the last response of a broker to a group in a run came before an outage.
func (v *View) hasRespondedOnlyBefore(group string, run *Stream, o outage) bool {
	respondedAt := run.lastEmptyFetches[groupAtBroker{group: group, upstream: o.broker}]
	for _, m := range v.ByGroup[group] {
		for _, route := range m.Routes {
			if m.Origin == run && route.upstream == o.broker {
				respondedAt = max(respondedAt, route.lastEventAt)
			}
		}
	}
	return 0 < respondedAt && respondedAt < o.from
}

// spanOfOpenOutage returns the span of an outage whose end its run has not logged. A later run of the proxy shows that
// the run is over. The outage is then over too, unless the later run has started in it.
func (v *View) spanOfOpenOutage(t *Topic, run *Stream, o outage) Span {
	for ; v.neighbours[run].next != nil; run = v.neighbours[run].next {
		switch later := v.continuationInNextRun(t, run, o); {
		case later == nil:
			return Span{From: o.from, To: run.Last}
		case later.to > 0:
			return Span{From: o.from, To: later.to}
		}
	}

	if v.hasEnded(run) {
		return Span{From: o.from, To: run.Last}
	}
	return Span{From: o.from, To: max(v.End, v.LogCompleteUntil(t)), Ongoing: true}
}

// possibleSpanOfOutage extends an outage to the neighbouring runs of its proxy, where no event shows its start or end.
func (s *Stream) possibleSpanOfOutage(o outage, runs neighbouringRuns) Span {
	possible := Span{From: o.from, To: o.to}
	if runs.previous != nil && !runs.previous.Stopped && o.from < s.startedAt.Add(micros.Minute) {
		possible.From = min(o.from, runs.previous.Last)
	}
	// a broker may have been silent for a while before the previous run could notice
	if runs.previous != nil && s.isRestartOf(runs.previous) && s.isOutageSinceStart(o) {
		possible.From = min(possible.From, runs.previous.lastResponseTime())
	}
	if o.to == 0 && runs.next != nil && (!s.Stopped || runs.next.isRestartOf(s)) {
		possible.To = runs.next.startedAt
	}
	return possible
}
