package proxy

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// limits bounds the memory that peers can make the proxy hold. There are three separate rooms. Answers never wait or
// fail because of memory that requests hold. Trusted clients never wait or fail because of memory that strangers hold.
type limits struct {
	maxFrame      int
	headerTimeout time.Duration
	answers       room
	requests      room
	strangers     room // requests on connections whose client the broker does not trust yet
}

// largestOfStrangers is the largest frame that is held whole for a client that the broker does not trust yet. Brokers
// have the same limit for clients that have not authenticated.
const largestOfStrangers = 512 << 10

// longestName limits the names that a connection keeps until it closes: of the client's software, mechanism and user.
// Clients choose them before the broker trusts them. Longer names count as unknown.
const longestName = 1 << 10

func newLimits(c *Config) limits {
	strangers := c.MaxBuffered / 16
	return limits{maxFrame: c.MaxFrame, headerTimeout: c.HeaderTimeout, answers: room{size: c.MaxBuffered / 2},
		requests: room{size: c.MaxBuffered/2 - strangers}, strangers: room{size: strangers}}
}

// buffered returns how many bytes are held in all rooms.
func (l *limits) buffered() int64 {
	return l.answers.used.Load() + l.requests.used.Load() + l.strangers.used.Load()
}

// usualFetch is how many bytes the client libraries ask for by default.
const usualFetch = 50 << 20

// fitAnswer makes a ShareFetch ask for less if a policy changes its answer, and memory is small. That answer is held
// whole. If it did not fit, the connection would end, and its records would lose a delivery that nobody has seen.
func (l *limits) fitAnswer(frame []byte, body int) {
	if l.answers.size < 2*usualFetch {
		frames.TakeAtMost(frame, body, int32(l.answers.size/8)) // leaves room for the fetches from other brokers
	}
}

// frame checks the size prefix of a frame. It must be at least least and at most the limit.
func (l *limits) frame(size int32, least int) error {
	switch {
	case int(size) < least:
		return fmt.Errorf("%w: size %d, at least %d expected", errBadFrame, size, least)
	case int(size) > l.maxFrame:
		return fmt.Errorf("%w: size %d, limit %d (protocol.max_frame)", errTooLarge, size, l.maxFrame)
	}
	return nil
}

// room is a budget of memory for frames that are held whole, and for data kept for unanswered requests.
type room struct {
	size int64
	used atomic.Int64
}

// crowded reports whether more than half of the room is used. Then holders that can wait should wait.
func (r *room) crowded() bool { return r.used.Load() > r.size/2 }

// claim is the memory that one holder has claimed from a room. All of it is in the same room, even if of returns
// another room later.
type claim struct {
	of func() *room // the room for the next claim
	in *room
	n  int
}

// set changes the claim to n bytes. If it returns an error, the claim is unchanged.
func (c *claim) set(n int) error {
	if c.n == 0 && n > 0 {
		c.in = c.of()
	}
	if n == c.n {
		return nil
	}
	for { // a claim that fails must not count even for a moment, or it makes others fail
		before := c.in.used.Load()
		after := before + int64(n-c.n)
		if n > c.n && after > c.in.size {
			return fmt.Errorf("%w: %d bytes wanted, %d of %d in use", errBuffered, n-c.n, before, c.in.size)
		}
		if c.in.used.CompareAndSwap(before, after) {
			c.n = n
			return nil
		}
	}
}

// try claims n bytes for a holder that can do without. It leaves half of the room free for others.
func (c *claim) try(n int) bool {
	c.in = c.of()
	for {
		now := c.in.used.Load()
		if now+int64(n) > c.in.size/2 {
			return false
		}
		if c.in.used.CompareAndSwap(now, now+int64(n)) {
			c.n = n
			return true
		}
	}
}
