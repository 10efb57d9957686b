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
func (b *Budget) Used() int64 { return b.used.Load() }

// Reservation is the memory that one holder has of a budget. All of it is in the same budget, even if From returns
// another one later.
type Reservation struct {
	From   func() *Budget // the budget for the next reservation
	budget *Budget
	size   int
}

// IsBudgetCrowded reports whether the reservation has memory of a budget that is more than half used. Then a holder
// that can wait should wait.
func (r *Reservation) IsBudgetCrowded() bool {
	return r.size > 0 && r.budget.used.Load() > r.budget.Size/2
}

// Resize changes the reservation to n bytes. If it returns an error, nothing has changed.
func (r *Reservation) Resize(n int) error {
	if r.size == 0 && n > 0 {
		r.budget = r.From()
	}
	if n == r.size {
		return nil
	}

	for { // a reservation that fails must not count even for a moment, or it makes others fail
		before := r.budget.used.Load()
		after := before + int64(n-r.size)
		if n > r.size && after > r.budget.Size {
			return fmt.Errorf("%w: %d bytes wanted, %d of %d in use", ErrBuffered, n-r.size, before, r.budget.Size)
		}
		if r.budget.used.CompareAndSwap(before, after) {
			r.size = n
			return nil
		}
	}
}

// tryReserve reserves n bytes for a holder that can do without. It leaves half of the budget free for others.
func (r *Reservation) tryReserve(n int) bool {
	r.budget = r.From()
	for {
		now := r.budget.used.Load()
		if now+int64(n) > r.budget.Size/2 {
			return false
		}
		if r.budget.used.CompareAndSwap(now, now+int64(n)) {
			r.size = n
			return true
		}
	}
}
