package proxy

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// delay is a wait that policies have asked for. Closing interrupt shortens it from full to minimum.
type delay struct {
	full, least time.Duration
	interrupt   <-chan struct{}
}

func replyDelay(d *policy.Decision) delay { return delay{d.DelayReply, d.MinDelayReply, d.Interrupt} }

func (d delay) wait(h *relay.Half) error {
	began := time.Now()
	err := h.DelayUnless(d.interrupt, d.full)
	if left := d.least - time.Since(began); err == nil && left > 0 {
		return h.Delay(left)
	}
	return err
}

// delayRequest waits for the decision's DelayForward. If the delay ends early, it corrects the decision, because readers of the audit log conclude from the delay whether a lock had expired.
func (r *requests) delayRequest(d *policy.Decision) error {
	began := time.Now()
	if err := (delay{d.DelayForward, d.MinDelayForward, d.Interrupt}).wait(r.h); err != nil {
		return err
	}
	d.DelayForward = min(d.DelayForward, max(time.Since(began), time.Millisecond))
	return nil
}
