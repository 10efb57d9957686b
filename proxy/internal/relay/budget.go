package relay

import (
	"fmt"
	"sync/atomic"
)

// Budget is a budget of memory for frames that are held whole, and for data kept for unanswered requests.
type Budget struct {
	Size int64
	used atomic.Int64
}

// Used returns the bytes that are reserved.
func (r *Budget) Used() int64 { return r.used.Load() }

// Reservation is the memory that one holder has claimed from a room. All of it is in the same room, even if of returns
// another room later.
type Reservation struct {
	From func() *Budget // the room for the next claim
	in   *Budget
	n    int
}

// Crowded reports whether the reservation has memory of a budget that is more than half used. Then a holder that can wait
// should wait.
func (c *Reservation) Crowded() bool { return c.n > 0 && c.in.used.Load() > c.in.Size/2 }

// Set changes the claim to n bytes. If it returns an error, the claim is unchanged.
func (c *Reservation) Set(n int) error {
	if c.n == 0 && n > 0 {
		c.in = c.From()
	}
	if n == c.n {
		return nil
	}
	for { // a claim that fails must not count even for a moment, or it makes others fail
		before := c.in.used.Load()
		after := before + int64(n-c.n)
		if n > c.n && after > c.in.Size {
			return fmt.Errorf("%w: %d bytes wanted, %d of %d in use", ErrBuffered, n-c.n, before, c.in.Size)
		}
		if c.in.used.CompareAndSwap(before, after) {
			c.n = n
			return nil
		}
	}
}

// try claims n bytes for a holder that can do without. It leaves half of the room free for others.
func (c *Reservation) try(n int) bool {
	c.in = c.From()
	for {
		now := c.in.used.Load()
		if now+int64(n) > c.in.Size/2 {
			return false
		}
		if c.in.used.CompareAndSwap(now, now+int64(n)) {
			c.n = n
			return true
		}
	}
}
