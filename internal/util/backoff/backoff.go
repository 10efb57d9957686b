// Package backoff spaces the background retries of ackproxy's own Kafka clients. A fault of the cluster hits all proxies at once, so the delay grows exponentially, and has jitter. A retry on which a record depends does not wait for it. Start with Backoff.
package backoff

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Max is the longest delay, before jitter.
	Max = 30 * time.Second

	shortest = 100 * time.Millisecond
	// demandDelay limits the attempts that RetryNow causes.
	demandDelay = time.Second
	// hurriedDelay is the longest delay during a shutdown, unless Min is longer.
	hurriedDelay = 500 * time.Millisecond
	// pollInterval is how soon a waiting retry notices RetryNow or a shutdown.
	pollInterval = 50 * time.Millisecond
)

// Jitter returns a random duration within 20 % of d.
func Jitter(d time.Duration) time.Duration { return d*4/5 + rand.N(d*2/5+1) }

var exiting atomic.Bool

// HurryAll is SkipBackoff for every Urgency, because the process has been told to exit.
func HurryAll() { exiting.Store(true) }

// Exiting reports whether HurryAll was called.
func Exiting() bool { return exiting.Load() }

// Urgency shortens the delays of the Backoffs of one owner. The zero value is ready, and is safe for concurrent use. A nil Urgency
// ignores RetryNow and SkipBackoff.
type Urgency struct {
	Parent *Urgency // its RetryNow and SkipBackoff apply here too; may be nil

	demanded atomic.Pointer[time.Time]
	hurried  atomic.Bool
}

// RetryNow makes each waiting retry due, but no sooner than a second after its last failure.
func (u *Urgency) Demand() { u.demandUntil(time.Now()) }

// DemandDuring is like RetryNow, and also applies to failures before the deadline of ctx.
func (u *Urgency) DemandDuring(ctx context.Context) {
	u.Demand()
	if deadline, ok := ctx.Deadline(); ok {
		u.demandUntil(deadline)
	}
}

func (u *Urgency) demandUntil(end time.Time) {
	for u != nil {
		before := u.demanded.Load()
		if before != nil && before.After(end) || u.demanded.CompareAndSwap(before, &end) {
			return
		}
	}
}

// SkipBackoff ends all backing off, because the owner is shutting down.
func (u *Urgency) Hurry() {
	if u != nil {
		u.hurried.Store(true)
	}
}

// Hurried reports whether the owner or the process is shutting down.
func (u *Urgency) Hurried() bool {
	return Exiting() || u != nil && (u.hurried.Load() || u.Parent.Hurried())
}

// IsUrgent reports whether a record or a shutdown is waiting: DemandDuring or SkipBackoff applies now.
func (u *Urgency) IsUrgent() bool { return u.Hurried() || u.demandedSince(time.Now()) }

func (u *Urgency) demandedSince(t time.Time) bool {
	if u == nil {
		return false
	}
	demanded := u.demanded.Load()
	return demanded != nil && !demanded.Before(t) || u.Parent.demandedSince(t)
}

// Backoff says when to retry one operation. The zero value is ready, and is safe for concurrent use.
type Backoff struct {
	Min     time.Duration // the first delay, if it is longer than 100 ms
	Urgency *Urgency      // may be nil

	mu          sync.Mutex
	first, last time.Time // failures since the last success
	base, delay time.Duration
}

// Fail records a failed attempt. The delay doubles, but stays below half of the outage so far, so a short outage is soon over.
func (b *Backoff) Fail() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = time.Now()
	if b.first.IsZero() {
		b.first = b.last
	}
	b.base = max(min(2*b.base, b.last.Sub(b.first)/2, Max), b.Min, shortest)
	b.delay = Jitter(b.base)
}

// Reset records a success.
func (b *Backoff) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.first = time.Time{}
	b.last = time.Time{}
	b.base = 0
	b.delay = 0
}

// Delay returns the current delay, without jitter. It is 0 after a success.
func (b *Backoff) Delay() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.base
}

// Due reports whether the next attempt may begin.
func (b *Backoff) Due() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	delay := b.delay
	if b.Urgency.demandedSince(b.last) {
		delay = min(delay, demandDelay)
	}
	if b.Urgency.Hurried() {
		delay = min(delay, max(b.Min, hurriedDelay))
	}
	return time.Since(b.last) >= delay
}

// Wait returns when the next attempt is due, or with the error of ctx.
func (b *Backoff) Wait(ctx context.Context) error {
	for !b.Due() {
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return ctx.Err()
}
