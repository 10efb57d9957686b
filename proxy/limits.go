package proxy

import (
	"fmt"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// memoryLimits bounds the memory that peers can make the proxy use. There are three separate budgets, so responses
// never wait or fail because of requests, and trusted clients never wait or fail because of unauthenticated ones.
type memoryLimits struct {
	maxFrame        int
	responses       relay.Budget
	requests        relay.Budget
	unauthenticated relay.Budget // requests on connections whose client the broker does not trust yet
}

// maxUnauthenticatedFrameBytes is the largest frame that is buffered for a client that the broker does not trust yet.
// Brokers have the same limit for clients that have not authenticated.
const maxUnauthenticatedFrameBytes = 512 << 10

// maxNameLen limits the names that a connection keeps until it closes: of the client's software, mechanism and user.
// Clients choose them before the broker trusts them. Longer names count as unknown.
const maxNameLen = 1 << 10

func newMemoryLimits(c *Config) memoryLimits {
	unauthenticated := c.MaxBuffered / 16
	return memoryLimits{
		maxFrame:        c.MaxFrame,
		responses:       relay.Budget{Size: c.MaxBuffered / 2},
		requests:        relay.Budget{Size: c.MaxBuffered/2 - unauthenticated},
		unauthenticated: relay.Budget{Size: unauthenticated},
	}
}

// bufferedBytes returns how many bytes are held in all budgets.
func (l *memoryLimits) bufferedBytes() int64 {
	return l.responses.Used() + l.requests.Used() + l.unauthenticated.Used()
}

// checkFrameSize checks the size prefix of a frame. It must be at least minSize and at most the limit.
func (l *memoryLimits) checkFrameSize(size int32, minSize int) error {
	switch {
	case int(size) < minSize:
		return fmt.Errorf("%w: size %d, at least %d expected", relay.ErrBadFrame, size, minSize)
	case int(size) > l.maxFrame:
		return fmt.Errorf("%w: size %d, limit %d (protocol.max_frame)", errTooLarge, size, l.maxFrame)
	}
	return nil
}
