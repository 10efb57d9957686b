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

// mayBeSlowStart reports whether the outage is brief, and no proxy has logged it as one.
func (o *SharedOutage) mayBeSlowStart() bool {
	isLogged := slices.ContainsFunc(o.Parts, func(part ProxyOutage) bool { return !part.isFromStatus })
	return !isLogged && o.Length() < MinTroubleDuration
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

// endOfOutageAtRunEnd returns until when an outage has certainly lasted that its run has not outlived.
func (s *Stream) endOfOutageAtRunEnd(next *Stream) micros.Time {
	followsAtOnce := next != nil && next.startedAt.Sub(s.Last) < MinTroubleDuration
	if followsAtOnce && slices.ContainsFunc(next.outages, next.isOutageSinceStart) {
		return next.startedAt
	}
	return s.Last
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
