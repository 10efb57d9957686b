// Package memory limits the memory for dead letters and records that are being processed. A [Room] is a budget, and a
// [Hold] is a reservation from it.
//
// This package is plumbing. docs/library.md lists the packages for users.
package memory

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// Room is a budget of memory, in bytes. Callers that wait get memory in the order in which they came.
type Room struct {
	Size int64 // never changes

	mu      sync.Mutex
	free    int64 // negative if Add has exceeded the budget
	waiters []*waiter
}

type waiter struct {
	bytes int64
	ready chan struct{}
}

// New returns a Room of the given size, in bytes.
func New(size int64) *Room { return &Room{Size: size, free: size} }

// Try takes n bytes, or the whole budget if n is greater. It never waits, and returns false if there is not enough.
// Pass taken to Give later.
func (r *Room) Try(n int64) (taken int64, ok bool) {
	n = min(n, r.Size)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiters) > 0 || r.free < n {
		return 0, false
	}
	r.free -= n
	return n, true
}

// Take is like Try, but waits. It returns an error if ctx ends first.
func (r *Room) Take(ctx context.Context, n int64) (int64, error) {
	w := &waiter{bytes: min(n, r.Size), ready: make(chan struct{})}
	r.mu.Lock()
	r.waiters = append(r.waiters, w)
	r.grantToWaiters()
	r.mu.Unlock()
	select {
	case <-w.ready:
		return w.bytes, nil
	case <-ctx.Done():
		return r.cancelWait(ctx, w)
	}
}

func (r *Room) cancelWait(ctx context.Context, w *waiter) (bytesGranted int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.waiters, w)
	if i < 0 {
		return w.bytes, nil // it got the memory in the meantime
	}
	r.waiters = slices.Delete(r.waiters, i, i+1)
	r.grantToWaiters() // the next ones may need less
	return 0, ctx.Err()
}

// Add takes n bytes that are already in use, even if that exceeds the budget. Other callers then wait longer.
func (r *Room) Add(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free -= n
}

// Give returns bytes from Try, Take or Add.
func (r *Room) Give(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.free += n
	r.grantToWaiters()
}

func (r *Room) grantToWaiters() {
	for len(r.waiters) > 0 && r.waiters[0].bytes <= r.free {
		r.free -= r.waiters[0].bytes
		close(r.waiters[0].ready)
		r.waiters = r.waiters[1:]
	}
}

// Used returns how many bytes are taken.
func (r *Room) Used() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Size - r.free
}

// Hold is a memory reservation for one dead letter. Several parties may use the dead letter at the same time: its
// request, a Kafka client, and the spool. The memory is returned when the last one has finished. The zero Hold has no
// memory.
type Hold struct {
	budget *Room
	bytes  int64
	users  atomic.Int32
}

// Try takes memory for one user. It never waits, and returns false if there is not enough.
func (h *Hold) Try(r *Room, n int64) bool {
	n, ok := r.Try(n)
	if ok {
		h.initWithOneUser(r, n)
	}
	return ok
}

// Take takes memory for one user, and waits if necessary.
func (h *Hold) Take(ctx context.Context, r *Room, n int64) error {
	n, err := r.Take(ctx, n)
	if err == nil {
		h.initWithOneUser(r, n)
	}
	return err
}

func (h *Hold) initWithOneUser(r *Room, n int64) {
	h.budget = r
	h.bytes = n
	h.users.Store(1)
}

// Use adds a user. The caller must be a user itself.
func (h *Hold) Use() { h.users.Add(1) }

// End ends the use by one user.
func (h *Hold) End() {
	if h.users.Add(-1) == 0 && h.budget != nil {
		h.budget.Give(h.bytes)
	}
}
