package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// interruptibleDelay is a wait that policies have asked for. Closing interrupt shortens it from full to minimum.
type interruptibleDelay struct {
	full, minimum time.Duration
	interrupt     <-chan struct{}
}

func newResponseDelay(decision *policy.Decision) interruptibleDelay {
	return interruptibleDelay{full: decision.DelayReply, minimum: decision.MinDelayReply, interrupt: decision.Interrupt}
}

func (d interruptibleDelay) wait(half *relay.Half) error {
	began := time.Now()
	err := half.DelayUnless(d.interrupt, d.full)
	if left := d.minimum - time.Since(began); err == nil && left > 0 {
		return half.Delay(left)
	}
	return err
}

// fitDelayToSASLSession shortens the delay of rules and plugins, so that the broker gets the request before the
// client's SASL session expires. The client cannot renew the session meanwhile. A delay that an injected fault has
// prolonged keeps its length.
func (r *requestHandler) fitDelayToSASLSession(decision *policy.Decision) {
	expiresAt := r.conn.saslExpiresAt.Load()
	if decision.MinDelayForward == 0 || expiresAt == nil {
		return
	}

	left := time.Until(*expiresAt)
	if left <= 0 { // a shorter delay can no longer save the request
		return
	}

	longest := max(left-saslExpiryMargin, 0).Truncate(time.Millisecond)
	if decision.DelayForward == decision.MinDelayForward {
		decision.DelayForward = min(decision.DelayForward, longest)
	}
	decision.MinDelayForward = min(decision.MinDelayForward, longest)
}

// delayRequest waits for the decision's DelayForward. If the delay ends early, it corrects the decision, because
// readers of the audit log conclude from the delay whether a lock had expired.
func (r *requestHandler) delayRequest(decision *policy.Decision) error {
	began := time.Now()
	if err := (interruptibleDelay{
		full:      decision.DelayForward,
		minimum:   decision.MinDelayForward,
		interrupt: decision.Interrupt,
	}).wait(r.half); err != nil {
		return err
	}
	decision.DelayForward = min(decision.DelayForward, max(time.Since(began), time.Millisecond))
	return nil
}
