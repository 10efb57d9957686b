package app

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/tick"
	"github.com/ackproxy/ackproxy/policy/audit"
)

const (
	statusPollInterval = time.Second
	// After statusBurst events, a status that keeps changing gets one each statusGap. Clients can cause changes.
	statusBurst = 10
	statusGap   = 10 * time.Second
	// statusCountsInterval is the time between two events while only the numbers of dead letters or of held records
	// keep changing.
	statusCountsInterval = 30 * time.Second
	// statusRepeatInterval is how often a log that grows gets the status event again, because older files are rotated
	// away. An idle log gets it only while dead letters wait: readers take its last event for the end of the traffic.
	statusRepeatInterval = 5 * time.Minute
)

// logProgress counts the events of the audit logs, and the events that they have lost.
type logProgress struct{ events, lost uint64 }

// statusSchedule decides when the status needs an audit event.
type statusSchedule struct {
	limiter          *rate.Limiter
	lastWritten      *proxystatus.Status
	lastWrittenAt    time.Time
	lostAtLastWrite  uint64
	eventsAtLastPoll uint64
	lastPolled       *proxystatus.Status
}

func newStatusSchedule() *statusSchedule {
	return &statusSchedule{limiter: rate.NewLimiter(rate.Every(statusGap), statusBurst)}
}

// claimWriteIfDue reports whether to write a status event now, and assumes that the caller does.
func (s *statusSchedule) claimWriteIfDue(status *proxystatus.Status, log logProgress, now time.Time) (isDue bool) {
	grows := log.events != s.eventsAtLastPoll
	s.eventsAtLastPoll = log.events
	settled := s.lastPolled != nil && status.Equal(s.lastPolled)
	s.lastPolled = status

	age := now.Sub(s.lastWrittenAt)
	switch {
	case s.lastWritten == nil || !status.Resembles(s.lastWritten):
	case (settled || age >= statusCountsInterval) && !status.Equal(s.lastWritten):
	case age >= statusCountsInterval && log.lost != s.lostAtLastWrite: // the last status event may be among the lost
	case age >= statusRepeatInterval && (grows || slices.ContainsFunc(status.Letters, hasDeadLetters)):
	default:
		return false
	}

	if !s.limiter.AllowN(now, 1) {
		return false
	}

	s.lastWritten = status
	s.lastWrittenAt = now
	s.lostAtLastWrite = log.lost
	return true
}

func hasDeadLetters(spool proxystatus.Letters) bool { return spool.Waiting+spool.Refused > 0 }

// startStatusEvents writes the status to the audit logs, now and whenever it is due. The function that it returns
// writes the last event.
func (a *App) startStatusEvents() (end func()) {
	schedule := newStatusSchedule()
	poll := func() {
		if status := a.statusForAuditEvent(); schedule.claimWriteIfDue(status, a.auditLogProgress(), time.Now()) {
			a.auditStatus(status)
		}
	}

	poll()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for contexts.Sleep(ctx, tick.Until(statusPollInterval)) == nil {
			poll()
		}
	})

	return sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		last := a.statusForAuditEvent()
		last.Stopping = true
		if len(last.Letters) > 0 { // nothing else outlasts the run
			a.auditStatus(last)
		}
	})
}

func (a *App) statusForAuditEvent() *proxystatus.Status {
	status := a.currentStatus((*proxystatus.Group).IsStopped) // what other groups hold changes all the time
	if time.Since(a.startedAt) < a.config.Upstream.DialTimeout {
		status.NoBroker = false // its first connection may be under way, and every start would log a concern
	}
	status.TrimToFit()
	return status
}

func (a *App) auditLogProgress() (p logProgress) {
	for _, l := range a.localLogs {
		stats := l.auditor.Stats()
		p.events += stats.HeadSeq
		p.lost += stats.Dropped
	}
	return p
}

func (a *App) auditStatus(status *proxystatus.Status) {
	for _, l := range a.allLogs {
		l.Control(proxystatus.Kind, audit.Field{Name: proxystatus.Kind, Value: status})
	}
}
