package host

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// hangChecks is into how many checks the time for a response is divided. They are counted instead of the time, so that
// a pause of the proxy itself is no hang of the plugin.
const hangChecks = 5

// runHangWatchdog ends the session if the plugin has missed several decisions, and responds to none within timeout,
// not even late. Health checks do not show that: another thread serves them. One missed decision is no evidence, since
// a plugin may drop it.
func (s *session) runHangWatchdog(timeout time.Duration) {
	t := time.NewTicker(timeout / hangChecks)
	defer t.Stop()

	for {
		select {
		case <-t.C:
		case <-s.ended:
			return
		}

		d := s.decisions
		d.mu.Lock()
		if d.hang.missed > 1 {
			d.hang.checks++
		}

		hang := d.hang
		d.mu.Unlock()

		if hang.checks > hangChecks {
			s.endWithCause(fmt.Errorf(
				"it has answered none of the last %d decisions, not even %v late, so ackproxy restarts it",
				hang.missed, timeout))
		}
	}
}

// hangState is what has happened since a plugin's last response.
type hangState struct {
	missed int     // decisions whose deadline has passed
	checks int     // since the second of them
	group  *string // the group of the oldest request without a response; nil: none is known
}

func (d *decisionStream) countMissedDeadline() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hang.missed++
}

// notBegunError is a policy.ErrNotBegun with a text of its own.
type notBegunError struct{ error }

// Unwrap returns the cause and the marker.
func (e notBegunError) Unwrap() []error { return []error{e.error, policy.ErrNotBegun} }

// wrapIfBehindOtherGroup marks the error of an unanswered request if one of another group is ahead of it.
func (d *decisionStream) wrapIfBehindOtherGroup(pending *pendingDecision, err error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ahead := d.hang.group; ahead != nil && *ahead != pending.group {
		return notBegunError{fmt.Errorf("%w, behind a request of the group %.100q", err, *ahead)}
	}
	return err
}

// watchForStalledOutcomes warns while a plugin takes no outcomes. A restart would lose those that it has, and it may
// only be slow.
func (s *session) watchForStalledOutcomes(p *Plugin) {
	interval := 3 * p.spec.healthInterval
	t := time.NewTicker(interval)
	defer t.Stop()
	defer p.counts.handlesNoOutcomes.Store(false) // the next process starts afresh

	before := p.Stats()
	before.Queued = 0
	for {
		select {
		case <-t.C:
		case <-s.ended:
			return
		}

		now := p.Stats()
		finished := now.Observed - before.Observed
		if finished > 0 {
			p.counts.handlesNoOutcomes.Store(now.FailedOutcomes-before.FailedOutcomes >= finished)
		}

		if before.Queued > 0 && now.Queued > 0 && finished == 0 {
			p.counts.handlesNoOutcomes.Store(true)
			p.log.Warn().Int("waiting", now.Queued).
				Msgf("the plugin has finished no outcome in the last %v (if it hangs, end its process, and ackproxy starts another)",
					interval)
		}
		before = now
	}
}
