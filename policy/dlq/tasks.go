package dlq

import (
	"context"
	"sync"
	"time"
)

// tasks are the goroutines of a policy. They end when the policy is closed.
type tasks struct {
	ctx     context.Context // canceled by End
	cancel  context.CancelFunc
	mu      sync.Mutex // guards the start of goroutines
	running sync.WaitGroup
}

// newTasks returns a group whose context has the values of ctx, but does not end with it.
func newTasks(ctx context.Context) *tasks {
	t := &tasks{}
	t.ctx, t.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return t
}

// run runs f on a goroutine. Wait waits for it. After End, it does nothing and returns false.
func (t *tasks) run(f func()) (runs bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.running.Go(f)
	return true
}

// Context returns the context that End cancels.
func (t *tasks) Context() context.Context { return t.ctx }

// end cancels the context, and lets no more goroutines start.
func (t *tasks) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}

// wait waits for all goroutines.
func (t *tasks) wait() { t.running.Wait() }

// sleep waits for d. It returns false if the policy is closed first.
func (t *tasks) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-t.ctx.Done():
		return false
	}
}
