package proxy

import (
	"fmt"
	"time"
)

const (
	// maxPollGap limits how much of the time between two polls counts. For the rest of it, the proxy itself did not
	// run.
	maxPollGap = 5 * drainPollInterval
	// catchUpPeriod lets the proxy read the responses that came while it did not run.
	catchUpPeriod = 2 * maxPollGap
)

// drainWatch finds the connections that a drain would wait for in vain, while all other members pause. Aborting a
// connection can lose records on their last delivery, so it needs evidence from the connection itself. A probe that
// fails is not enough: a healthy broker may be unable to take new connections.
type drainWatch struct {
	timeout    time.Duration // Config.DialTimeout
	lastPollAt time.Time
	runTime    time.Duration // for how long the proxy has run since the drain began
	waits      map[*conn]responseWait
}

// responseWait is the time since the drain first saw a connection in its present state.
type responseWait struct {
	awaitedResponse
	since          time.Time
	runTimeAtStart time.Duration // drainWatch.runTime at that time
}

func newDrainWatch(timeout time.Duration) *drainWatch {
	return &drainWatch{timeout: timeout, lastPollAt: time.Now(), waits: map[*conn]responseWait{}}
}

// closeStalledConns ends the connections that are not worth waiting for.
func (d *drainWatch) closeStalledConns(now time.Time, conns []*conn) {
	d.runTime += min(now.Sub(d.lastPollAt), maxPollGap)
	d.lastPollAt = now
	for _, c := range conns {
		switch {
		case c.clientClosed.Load() && c.inFlight.hasOnlyUnobservedFetches():
			c.closeWithError(errIdleAtShutdown)
		case c.inFlight.isEmptyOrWait(false) && !c.holdsRecords() && !c.passthrough.Load():
			// it does not depend on its broker
		default:
			if err := d.abortReason(c); err != nil {
				c.closeWithError(err)
			}
		}
	}
}

// abortReason updates the wait of a connection, and returns the reason to abort the connection, or nil.
func (d *drainWatch) abortReason(c *conn) error {
	wait, known := d.waits[c]
	if !known {
		c.link.ProbeBroker()
	}
	if oldest := c.inFlight.oldestAwaitedResponse(); !known || oldest != wait.awaitedResponse {
		wait = responseWait{awaitedResponse: oldest, since: d.lastPollAt, runTimeAtStart: d.runTime}
		d.waits[c] = wait
	}

	c.broker.health.Suspect()
	idle := wait.number == 0
	canSaveRecords := !c.clientClosed.Load() && c.leases.HoldsRecords()
	overdueLimit := d.timeout
	if !canSaveRecords {
		overdueLimit /= 2
	}

	side, silence := c.link.UnresponsivePeer()
	if idle { // before the drain, the peer had nothing to acknowledge
		silence = min(silence, d.runTime)
	}
	if silence >= d.timeout {
		return fmt.Errorf("%w: the %s has not responded at the TCP level for %v",
			errAbortedAtShutdown, side, silence.Round(time.Second))
	}

	// The kernel of a frozen broker still responds at the TCP level.
	watched := d.runTime - wait.runTimeAtStart
	mayWaitForClient := wait.begun && canSaveRecords // a response that has begun may be blocked by the client
	if idle || watched < catchUpPeriod || mayWaitForClient {
		return nil
	}

	earlier := max(0, c.link.BrokerIdleFor()-time.Since(wait.since))
	overdue := earlier + watched - time.Duration(wait.maxWaitMs)*time.Millisecond
	if overdue >= overdueLimit && c.broker.health.IsUnresponsiveFor(overdueLimit) {
		return fmt.Errorf("%w: a response on it is %v overdue, and the broker does not respond to probes",
			errAbortedAtShutdown, overdue.Round(maxPollGap))
	}
	return nil
}
