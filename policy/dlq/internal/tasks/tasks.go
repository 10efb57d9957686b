// Package tasks owns the goroutines of a policy, so that closing the policy ends them and waits for them.
package tasks

import (
	"context"
	"sync"
	"time"
)

// Group has the goroutines of a policy. They end when the policy is closed.
type Group struct {
	ctx     context.Context // canceled by End
	cancel  context.CancelFunc
	mu      sync.Mutex // guards the start of goroutines
	running sync.WaitGroup
}

// New returns a group whose context has the values of ctx, but does not end with it.
func New(ctx context.Context) *Group {
	t := &Group{}
	t.ctx, t.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return t
}

// Run runs f on a goroutine. Wait waits for it. After End, it does nothing and returns false.
func (t *Group) Run(f func()) (runs bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(f)
	return true
}

// Context returns the context that End cancels.
func (t *Group) Context() context.Context { return t.ctx }

// End cancels the context, and lets no more goroutines start.
func (t *Group) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}

// Wait waits for all goroutines.
func (t *Group) Wait() { t.running.Wait() }

// Sleep waits for d. It returns false if the policy is closed first.
func (t *Group) Sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.ctx.Done():
		return false
	}
}
