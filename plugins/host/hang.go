package host

import (
	"fmt"
	"time"
)

// hangChecks is into how many checks the time for an answer is divided. They are counted instead of the time, so that a pause of
// the proxy itself is no hang of the plugin.
const hangChecks = 5

// watchDecisions ends the session if the plugin has missed several decisions, and answers none within patience, not even late.
// Health checks do not show that: another thread answers them. One missed decision is no evidence, since a plugin may drop it.
func (s *session) watchDecisions(patience time.Duration) {
	t := time.NewTicker(patience / hangChecks)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-s.ended:
			return
		}
		d := s.decisions
		d.mu.Lock()
		if d.silence.missed > 1 {
			d.silence.checks++
		}
		now := d.silence
		d.mu.Unlock()
		if now.checks > hangChecks {
			s.fail(fmt.Errorf("it has answered none of the last %d decisions, not even %v late, so ackproxy restarts it", now.missed, patience))
		}
	}
}

// silence is what has happened since a plugin's last answer.
type silence struct {
	missed int // decisions whose deadline has passed
	checks int // since the second of them
}

func (d *decisions) noteMissed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.silence.missed++
}
