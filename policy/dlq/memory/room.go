// Package memory limits the memory for dead letters and records that are being processed. A [Room] is a budget, and a [Hold] is a reservation from it.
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
	waiting []*claim
}

type claim struct {
	n     int64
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
	if len(r.waiting) > 0 || r.free < n {
		return 0, false
	}
	r.free -= n
	return n, true
}

// Take is like Try, but waits. It returns an error if ctx ends first.
func (r *Room) Take(ctx context.Context, n int64) (int64, error) {
	c := &claim{min(n, r.Size), make(chan struct{})}
	r.mu.Lock()
	r.waiting = append(r.waiting, c)
	r.grant()
	r.mu.Unlock()
	select {
	case <-c.ready:
		return c.n, nil
	case <-ctx.Done():
		return r.giveUp(ctx, c)
	}
}

func (r *Room) giveUp(ctx context.Context, c *claim) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.Index(r.waiting, c)
	if i < 0 {
		return c.n, nil // it got the memory in the meantime
	}
	r.waiting = slices.Delete(r.waiting, i, i+1)
	r.grant() // the next ones may need less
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
	r.grant()
}

func (r *Room) grant() {
	for len(r.waiting) > 0 && r.waiting[0].n <= r.free {
		r.free -= r.waiting[0].n
		close(r.waiting[0].ready)
		r.waiting = r.waiting[1:]
	}
}

// Used returns how many bytes are taken.
func (r *Room) Used() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Size - r.free
}

// Hold is a memory reservation for one dead letter. Several parties may use the dead letter at the same time: its request, a Kafka client, and the spool. The memory is returned when the last one has finished. The zero Hold has no memory.
type Hold struct {
	room  *Room
	n     int64
	users atomic.Int32
}

// Try takes memory for one user. It never waits, and returns false if there is not enough.
func (h *Hold) Try(r *Room, n int64) bool {
	n, ok := r.Try(n)
	if ok {
		h.begin(r, n)
	}
	return ok
}

// Take takes memory for one user, and waits if necessary.
func (h *Hold) Take(ctx context.Context, r *Room, n int64) error {
	n, err := r.Take(ctx, n)
	if err == nil {
		h.begin(r, n)
	}
	return err
}

func (h *Hold) begin(r *Room, n int64) {
	h.room = r
	h.n = n
	h.users.Store(1)
}

// Use adds a user. The caller must be a user itself.
func (h *Hold) Use() { h.users.Add(1) }

// End ends the use by one user.
func (h *Hold) End() {
	if h.users.Add(-1) == 0 && h.room != nil {
		h.room.Give(h.n)
	}
}
