package reactions

import (
	"context"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// watch observes a client after a fault.
type watch struct {
	mu      sync.Mutex
	code    chaos.Code
	hit     time.Time // time of the request with the fault; zero: not yet
	offsets []piece   // offsets that this request acknowledged
	settled time.Time // time of the last accepted acknowledgement
	first   time.Time // time of the first accepted acknowledgement after the fault
	again   bool
	reset   bool
}

type piece struct {
	partition   int32
	first, last int64
}

// expect prepares for the next fault.
func (w *watch) expect(c chaos.Code) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.code, w.hit, w.first, w.offsets, w.again, w.reset = c, time.Time{}, time.Time{}, nil, false, false
}

// Observe implements policy.Observer.
func (w *watch) Observe(o *policy.Outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	pieces, took := asked(o)
	if o.Decision != nil && len(o.Decision.Trail) > 0 && o.Decision.Trail[0].Reason != "" {
		w.hit, w.offsets = time.Now(), pieces
		return
	}
	if w.hit.IsZero() {
		if took {
			w.settled = time.Now()
		}
		return
	}
	w.reset = w.reset || o.Kind == policy.Acknowledgement && o.Request.Carrier == policy.ShareFetch && o.Request.SessionEpoch == 0
	for _, p := range pieces {
		for _, q := range w.offsets {
			w.again = w.again || p.partition == q.partition && p.first <= q.last && q.first <= p.last
		}
	}
	if took {
		if w.settled = time.Now(); w.first.IsZero() {
			w.first = w.settled
		}
	}
}

// Delivered implements policy.LeaseObserver. A redelivered record is acknowledged again, but that does not count as a
// retry by the client.
func (w *watch) Delivered(d *policy.Delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var left []piece
	for _, q := range w.offsets {
		back := false
		for _, a := range d.Acquired {
			back = back || d.Partition == q.partition && a.First <= q.last && q.first <= a.Last
		}
		if !back {
			left = append(left, q)
		}
	}
	w.offsets = left
}

// Lapsed implements policy.LeaseObserver.
func (w *watch) Lapsed(*policy.Lapse) {}

// asked returns the offsets that a request acknowledges, and whether the broker accepted any of them.
func asked(o *policy.Outcome) (all []piece, took bool) {
	if o.Kind != policy.Acknowledgement {
		return nil, false
	}
	for topic := range o.Request.Topics.All() {
		for p := range topic.Partitions.All() {
			for b := range p.Batches.All() {
				all = append(all, piece{p.PartitionIndex, b.FirstOffset, b.LastOffset})
			}
		}
	}
	if len(all) == 0 || o.Reply.State != policy.Answered || o.Reply.ErrorCode != 0 {
		return all, false
	}
	for _, r := range o.Reply.Partitions {
		took = took || r.ErrorCode == 0
	}
	return all, took
}

// settles waits until the broker has accepted an acknowledgement later than after.
func (w *watch) settles(ctx context.Context, after time.Time, most time.Duration) bool {
	return w.until(ctx, most, func() bool { return w.settled.After(after) })
}

// struck waits for the fault and returns its time; zero: there was none.
func (w *watch) struck(ctx context.Context, most time.Duration) time.Time {
	w.until(ctx, most, func() bool { return !w.hit.IsZero() })
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hit
}

func (w *watch) until(ctx context.Context, most time.Duration, ok func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	return testkit.Until(ctx, "", func(context.Context) bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return ok()
	}) == nil
}

// after returns what the client did after the fault.
func (w *watch) after() (recovered time.Duration, again, reset bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.first.IsZero() {
		recovered = w.first.Sub(w.hit)
	}
	return recovered, w.again, w.reset
}
