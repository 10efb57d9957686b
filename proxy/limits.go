package proxy

import (
	"fmt"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// memoryLimits bounds the memory that peers can make the proxy use. There are three separate budgets, so responses never wait or fail because of requests, and trusted clients never wait or fail because of unauthenticated ones.
type limits struct {
	maxFrame  int
	answers   relay.Budget
	requests  relay.Budget
	strangers relay.Budget // requests on connections whose client the broker does not trust yet
}

// largestOfStrangers is the largest frame that is buffered for a client that the broker does not trust yet. Brokers have the same limit for clients that have not authenticated.
const largestOfStrangers = 512 << 10

// longestName limits the names that a connection keeps until it closes: of the client's software, mechanism and user.
// Clients choose them before the broker trusts them. Longer names count as unknown.
const longestName = 1 << 10

func newLimits(c *Config) limits {
	strangers := c.MaxBuffered / 16
	return limits{maxFrame: c.MaxFrame, answers: relay.Budget{Size: c.MaxBuffered / 2},
		requests: relay.Budget{Size: c.MaxBuffered/2 - strangers}, strangers: relay.Budget{Size: strangers}}
}

// buffered returns how many bytes are held in all budgets.
func (l *limits) buffered() int64 {
	return l.answers.Used() + l.requests.Used() + l.strangers.Used()
}

// frame checks the size prefix of a frame. It must be at least minSize and at most the limit.
func (l *limits) frame(size int32, least int) error {
	switch {
	case int(size) < least:
		return fmt.Errorf("%w: size %d, at least %d expected", relay.ErrBadFrame, size, least)
	case int(size) > l.maxFrame:
		return fmt.Errorf("%w: size %d, limit %d (protocol.max_frame)", errTooLarge, size, l.maxFrame)
	}
	return nil
}
