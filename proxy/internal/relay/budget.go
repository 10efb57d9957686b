package relay

import (
	"fmt"
	"sync/atomic"
)

// Budget limits the memory of many connections: for buffered frames, and for what their handlers retain.
type Budget struct {
	Size int64
	used atomic.Int64
}

// Used returns the bytes that are reserved.
func (r *Budget) Used() int64 { return r.used.Load() }

// Reservation is the memory that one holder has of a budget. All of it is in the same budget, even if From returns
// another one later.
type Reservation struct {
	From   func() *Budget // the budget for the next reservation
	budget *Budget
	size   int
}

// Crowded reports whether the reservation has memory of a budget that is more than half used. Then a holder that can wait
// should wait.
func (c *Reservation) Crowded() bool { return c.size > 0 && c.budget.used.Load() > c.budget.Size/2 }

// Set changes the reservation to n bytes. If it returns an error, nothing has changed.
func (c *Reservation) Set(n int) error {
	if c.size == 0 && n > 0 {
		c.budget = c.From()
	}
	if n == c.size {
		return nil
	}
	for { // a reservation that fails must not count even for a moment, or it makes others fail
		before := c.budget.used.Load()
		after := before + int64(n-c.size)
		if n > c.size && after > c.budget.Size {
			return fmt.Errorf("%w: %d bytes wanted, %d of %d in use", ErrBuffered, n-c.size, before, c.budget.Size)
		}
		if c.budget.used.CompareAndSwap(before, after) {
			c.size = n
			return nil
		}
	}
}

// try reserves n bytes for a holder that can do without. It leaves half of the budget free for others.
func (c *Reservation) try(n int) bool {
	c.budget = c.From()
	for {
		now := c.budget.used.Load()
		if now+int64(n) > c.budget.Size/2 {
			return false
		}
		if c.budget.used.CompareAndSwap(now, now+int64(n)) {
			c.size = n
			return true
		}
	}
}
