package proxy

import (
	"fmt"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// deadPeerAfter is how long a peer may leave TCP unanswered. Keep-alive gives an idle one the same time, but does not apply
// while bytes are under way: Linux then tries for 15 minutes. TCP_USER_TIMEOUT would also end a peer that is alive and only
// does not read. Clients give up sooner by default, so no connection ends here that would have survived without the proxy.
const deadPeerAfter = 90 * time.Second

// endDeadPeers ends the connections whose client or broker no longer answers TCP, until the server stops.
func (s *Server) endDeadPeers() {
	tick := time.NewTicker(s.deadPeerAfter / 10)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
			s.endUnanswered(s.deadPeerAfter)
		}
	}
}

func (s *Server) endUnanswered(limit time.Duration) {
	for _, c := range s.connections() {
		if side, silence := c.link.Unanswered(); silence >= limit {
			c.fail(fmt.Errorf("the %w has not answered TCP for %v: %w", side, silence.Round(time.Second), syscall.ETIMEDOUT))
		}
	}
}

// endHopeless ends the connections that a drain would wait for in vain, while all other members pause.
func (s *Server) endHopeless() {
	for _, c := range s.connections() {
		switch {
		case c.clientClosed.Load() && c.pending.onlyPolls():
			c.fail(errParted)
		case c.pending.idle(false) && !c.holds() && !c.unparsed.Load(): // it does not depend on its broker
		case c.brokerIsLost():
			c.fail(fmt.Errorf("the drain does not wait for a silent %w: %w", relay.Broker, syscall.ETIMEDOUT))
		}
	}
}

// brokerIsLost has the broker probed, and reports whether a drain should give it up. That takes only half the usual time,
// unless the broker may just be stalled and the member could still save its records.
func (c *conn) brokerIsLost() bool {
	health := c.broker.health
	health.Suspect()
	if health.Stalled() && !c.clientClosed.Load() && c.leases.Holds() {
		return health.Unreachable()
	}
	return health.Silence() >= c.srv.cfg.DialTimeout/2
}
