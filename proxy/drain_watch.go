package proxy

import (
	"fmt"
	"time"
)

const (
	// maxPollGap limits how much of the time between two polls counts. For the rest of it, the proxy itself did not run.
	longestLook = 5 * drainLook
	// catchUp lets the proxy read the answers that came while it did not run.
	catchUp = 2 * longestLook
)

// drainWatch finds the connections that a drain would wait for in vain, while all other members pause. Aborting a connection can lose records on their last delivery, so it needs evidence from the connection itself. A probe that fails is not enough: a healthy broker may be unable to take new connections.
type drainWatch struct {
	timeout time.Duration // Config.DialTimeout
	looked  time.Time
	ran     time.Duration // for how long the proxy has run since the drain began
	waits   map[*conn]answerWait
}

// answerWait is the time since the drain first saw a connection in its present state.
type answerWait struct {
	awaited
	since time.Time
	ran   time.Duration // drainWatch.runTime at that time
}

func newDrainWatch(timeout time.Duration) *drainWatch {
	return &drainWatch{timeout: timeout, looked: time.Now(), waits: map[*conn]answerWait{}}
}

// look ends the connections that are not worth waiting for.
func (d *drainWatch) look(now time.Time, conns []*conn) {
	d.ran += min(now.Sub(d.looked), longestLook)
	d.looked = now
	for _, c := range conns {
		switch {
		case c.clientClosed.Load() && c.pending.onlyPolls():
			c.fail(errParted)
		case c.pending.idle(false) && !c.holds() && !c.unparsed.Load(): // it does not depend on its broker
		default:
			if err := d.check(c); err != nil {
				c.fail(err)
			}
		}
	}
}

// abortReason updates the wait of a connection, and returns the reason to abort the connection, or nil.
func (d *drainWatch) check(c *conn) error {
	w, known := d.waits[c]
	if !known {
		c.link.ProbeBroker()
	}
	if oldest := c.pending.oldest(); !known || oldest != w.awaited {
		w = answerWait{awaited: oldest, since: d.looked, ran: d.ran}
		d.waits[c] = w
	}
	c.broker.health.Suspect()
	idle := w.number == 0
	canSave := !c.clientClosed.Load() && c.leases.Holds()
	patience := d.timeout
	if !canSave {
		patience /= 2
	}

	side, silence := c.link.Unanswered()
	if idle { // before the drain, the peer had nothing to answer
		silence = min(silence, d.ran)
	}
	if silence >= d.timeout {
		return fmt.Errorf("%w: the %s has not responded at the TCP level for %v", errGivenUp, side, silence.Round(time.Second))
	}

	// The kernel of a frozen broker still responds at the TCP level.
	watched := d.ran - w.ran
	mayWaitForClient := w.begun && canSave // a response that has begun may be blocked by the client
	if idle || watched < catchUp || mayWaitForClient {
		return nil
	}
	earlier := max(0, c.link.BrokerQuiet()-time.Since(w.since))
	overdue := earlier + watched - time.Duration(w.maxWaitMs)*time.Millisecond
	if overdue >= patience && c.broker.health.SilentFor(patience) {
		return fmt.Errorf("%w: a response on it is %v overdue, and the broker does not respond to probes", errGivenUp, overdue.Round(longestLook))
	}
	return nil
}
