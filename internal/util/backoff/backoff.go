// Package backoff spaces the background retries of ackproxy's own Kafka clients. A fault of the cluster hits all
// proxies at once, so the delay grows exponentially, and has jitter. A retry on which a record depends does not wait
// for it. Start with Backoff.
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

	minDelay = 100 * time.Millisecond
	// retryNowDelay limits the attempts that RetryNow causes.
	retryNowDelay = time.Second
	// shutdownDelay is the longest delay during a shutdown, unless Min is longer.
	shutdownDelay = 500 * time.Millisecond
	// pollInterval is how soon a waiting retry notices RetryNow or a shutdown.
	pollInterval = 50 * time.Millisecond
)

// Jitter returns a random duration within 20 % of d.
func Jitter(d time.Duration) time.Duration { return d*4/5 + rand.N(d*2/5+1) }

var exiting atomic.Bool

// SkipAllBackoffs is SkipBackoff for every Urgency, because the process has been told to exit.
func SkipAllBackoffs() { exiting.Store(true) }

// Exiting reports whether SkipAllBackoffs was called.
func Exiting() bool { return exiting.Load() }

// Urgency shortens the delays of the Backoffs of one owner. The zero value is ready, and is safe for concurrent use. A
// nil Urgency ignores RetryNow and SkipBackoff.
type Urgency struct {
	Parent *Urgency // its RetryNow and SkipBackoff apply here too; may be nil

	retryNowDeadline atomic.Pointer[time.Time]
	shuttingDown     atomic.Bool
}

// RetryNow makes each waiting retry due, but no sooner than a second after its last failure.
func (u *Urgency) RetryNow() { u.retryNowUntil(time.Now()) }

// RetryNowDuring is like RetryNow, and also applies to failures before the deadline of ctx.
func (u *Urgency) RetryNowDuring(ctx context.Context) {
	u.RetryNow()
	if deadline, ok := ctx.Deadline(); ok {
		u.retryNowUntil(deadline)
	}
}

func (u *Urgency) retryNowUntil(end time.Time) {
	for u != nil {
		before := u.retryNowDeadline.Load()
		if (before != nil && before.After(end)) || u.retryNowDeadline.CompareAndSwap(before, &end) {
			return
		}
	}
}

// SkipBackoff ends all backing off, because the owner is shutting down.
func (u *Urgency) SkipBackoff() {
	if u != nil {
		u.shuttingDown.Store(true)
	}
}

// SkipsBackoff reports whether the owner or the process is shutting down.
func (u *Urgency) SkipsBackoff() bool {
	return Exiting() || (u != nil && (u.shuttingDown.Load() || u.Parent.SkipsBackoff()))
}

// IsUrgent reports whether a record or a shutdown is waiting: RetryNowDuring or SkipBackoff applies now.
func (u *Urgency) IsUrgent() bool { return u.SkipsBackoff() || u.wasRetryRequestedSince(time.Now()) }

func (u *Urgency) wasRetryRequestedSince(t time.Time) bool {
	if u == nil {
		return false
	}
	demanded := u.retryNowDeadline.Load()
	return (demanded != nil && !demanded.Before(t)) || u.Parent.wasRetryRequestedSince(t)
}

// Backoff says when to retry one operation. The zero value is ready, and is safe for concurrent use.
type Backoff struct {
	Min     time.Duration // the first delay, if it is longer than 100 ms
	Urgency *Urgency      // may be nil

	mu                            sync.Mutex
	firstFailureAt, lastFailureAt time.Time // failures since the last success
	base, delay                   time.Duration
}

// Fail records a failed attempt. The delay doubles, but stays below half of the outage so far, so a short outage is
// soon over.
func (b *Backoff) Fail() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lastFailureAt = time.Now()
	if b.firstFailureAt.IsZero() {
		b.firstFailureAt = b.lastFailureAt
	}
	b.base = max(min(2*b.base, b.lastFailureAt.Sub(b.firstFailureAt)/2, Max), b.Min, minDelay)
	b.delay = Jitter(b.base)
}

// Reset records a success.
func (b *Backoff) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.firstFailureAt = time.Time{}
	b.lastFailureAt = time.Time{}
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
	if b.Urgency.wasRetryRequestedSince(b.lastFailureAt) {
		delay = min(delay, retryNowDelay)
	}
	if b.Urgency.SkipsBackoff() {
		delay = min(delay, max(b.Min, shutdownDelay))
	}
	return time.Since(b.lastFailureAt) >= delay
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
