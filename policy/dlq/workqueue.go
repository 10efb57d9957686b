package dlq

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/tasks"
)

// maxQueued limits a workQueue.
const maxQueued = 10_000

// workQueue passes work from connections, which must not wait, to one goroutine that runs while there is some.
type workQueue[T any] struct {
	tasks  *tasks.Group
	handle func([]T)

	mu      sync.Mutex
	waiting []T
	running bool
}

// tryAdd returns false if the queue is full, or the policy is closed.
func (q *workQueue[T]) tryAdd(work T) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == maxQueued {
		return false
	}
	q.waiting = append(q.waiting, work)
	if !q.running {
		q.running = q.tasks.Run(q.runUntilEmpty)
	}
	return q.running
}

func (q *workQueue[T]) runUntilEmpty() {
	for {
		q.mu.Lock()
		all := q.waiting
		q.waiting = nil
		q.running = len(all) > 0
		q.mu.Unlock()
		if len(all) == 0 {
			return
		}
		q.handle(all)
	}
}

func (q *workQueue[T]) isBusy() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running
}

// worker runs a function in the background whenever it is woken, one call at a time. The function finds its work itself.
type worker struct{ workQueue[struct{}] }

func newWorker(tasks *tasks.Group, work func()) *worker {
	return &worker{workQueue[struct{}]{tasks: tasks, handle: func([]struct{}) { work() }}}
}

// wake never waits. A call that is under way is followed by another.
func (w *worker) wake() { w.tryAdd(struct{}{}) }
