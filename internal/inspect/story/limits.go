package story

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// SetLimits sets Limits from what the proxies have reported. events must include their starts and stops. gone has
// further streams that are known to have ended.
func (l *Log) SetLimits(reports *limitlog.Reports, events []*Event, gone ...string) {
	ended := map[string]bool{}
	for _, id := range gone {
		ended[id] = true
	}

	for _, e := range events {
		if e.Control == nil {
			continue
		}
		ended[e.Stream.ID] = ended[e.Stream.ID] || e.Control.Kind == event.KindStop
		for _, before := range e.Control.Previous {
			ended[before.Stream] = true
		}
	}

	for _, gap := range l.Gaps {
		ended[gap.Stream] = ended[gap.Stream] || gap.Kind == coverage.Silent
	}

	serving := func(group string, from, to micros.Time) (proxies []string) {
		for _, s := range l.Streams {
			overlapsPeriod := micros.FromTime(s.To) >= from && micros.FromTime(s.From) <= to
			if l.GroupStreams[group][s.ID] && !ended[s.ID] && overlapsPeriod {
				proxies = append(proxies, coverage.ProxyOf(s.ID))
			}
		}
		return proxies
	}

	l.Limits = reports.Limits(limitlog.Fleet{
		Now:      micros.FromTime(l.End),
		HasEnded: func(id string) bool { return ended[id] },
		Serving:  serving,
	})
}

// matchingGroupLimits returns the limits of a group that pass a test.
func (l *Log) matchingGroupLimits(group string, matches func(*limitlog.Limit) bool) (found []*limitlog.Limit) {
	for _, limit := range l.Limits {
		if limit.Group == group && matches(limit) {
			found = append(found, limit)
		}
	}
	return found
}

// mayBeDelayedBy reports whether a limit may have put off a delivery of the record, or may put off the next.
func (s *Story) mayBeDelayedBy(l *limitlog.Limit) bool {
	first := micros.FromTime(s.Events[0].At())
	if !s.State.Settled() {
		return l.State == limitlog.Active || l.To >= first
	}
	wasRedelivered := len(s.Deliveries) > 1
	activeBetweenDeliveries := wasRedelivered && l.To >= first && l.From <= micros.FromTime(s.Last.Began())
	return !l.DryRun && activeBetweenDeliveries
}

// Limits returns the limits that the record may wait for, or may have waited for since the group's last progress.
func (u *Undelivered) Limits() []*limitlog.Limit {
	if !slices.Contains([]Reason{Paused, NoMembers, Blocked, NotReached, NotStarted, OpenTransaction}, u.Reason()) {
		return nil
	}
	return u.Log.matchingGroupLimits(u.Record.Group, func(l *limitlog.Limit) bool {
		return l.State == limitlog.Active || (u.Progress.Started() && l.To >= micros.FromTime(u.Progress.Highest.At))
	})
}

// hasActiveLimit reports whether an active limit on the group passes a test.
func (u *Undelivered) hasActiveLimit(matches func(*limitlog.Limit) bool) bool {
	return u.Log != nil && slices.ContainsFunc(u.Log.Limits, func(l *limitlog.Limit) bool {
		isEnforced := l.State == limitlog.Active && !l.DryRun
		return l.Group == u.Record.Group && isEnforced && matches(l)
	})
}

func pausesGroup(l *limitlog.Limit) bool { return l.Pause && l.CoversGroup() }
