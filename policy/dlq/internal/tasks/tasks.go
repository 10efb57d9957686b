// Package tasks owns the goroutines of a policy, so that closing the policy ends them and waits for them.
package tasks

import (
	"context"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// Group has the goroutines of a policy. They end when the policy is closed.
type Group struct {
	ctx    context.Context // canceled by End
	cancel context.CancelFunc
	mu     sync.Mutex // guards the start of goroutines
	wg     sync.WaitGroup
}

// New returns a group whose context has the values of ctx, but does not end with it.
func New(ctx context.Context) *Group {
	t := &Group{}
	t.ctx, t.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return t
}

// Run runs f on a goroutine. Wait waits for it. After End, it does nothing and returns false.
func (g *Group) Run(f func()) (started bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return false
	}
	g.wg.Go(f)
	return true
}

// Context returns the context that End cancels.
func (g *Group) Context() context.Context { return g.ctx }

// End cancels the context, and lets no more goroutines start.
func (g *Group) End() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}

// Wait waits for all goroutines.
func (g *Group) Wait() { g.wg.Wait() }

// Sleep waits for d. It returns false if the policy is closed first.
func (g *Group) Sleep(d time.Duration) bool { return contexts.Sleep(g.ctx, d) == nil }
