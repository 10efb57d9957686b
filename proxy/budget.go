package proxy

import (
	"fmt"
	"sync/atomic"
)

// room is a budget of memory for frames that are held whole, and for data kept for unanswered requests.
type room struct {
	size int64
	used atomic.Int64
}

// Used returns the bytes that are reserved.
func (r *room) Used() int64 { return r.used.Load() }

// claim is the memory that one holder has claimed from a room. All of it is in the same room, even if of returns
// another room later.
type claim struct {
	of func() *room // the room for the next claim
	in *room
	n  int
}

// Crowded reports whether the reservation has memory of a budget that is more than half used. Then a holder that can wait
// should wait.
func (c *claim) Crowded() bool { return c.n > 0 && c.in.used.Load() > c.in.size/2 }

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
