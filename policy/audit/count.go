package audit

import "sync"

// maxCountedFrame limits the requests that are counted on the goroutine of their connection, in bytes.
const maxCountedFrame = 4 << 10

// counter updates the metrics while nobody needs lines. That takes less time than passing an outcome to the writer.
type counter struct {
	mu     sync.Mutex
	writer writer // has no sinks and no followers
}

// countNow adds a small outcome to the metrics. It returns false if the outcome has to be queued instead.
func (a *Auditor) countNow(it *item) bool {
	if a.writer.active() || it.large || len(it.outcome.Request.Frame) > maxCountedFrame {
		return false
	}
	select {
	case <-a.queue.closing:
		return false
	default:
	}
	c := &a.counter
	c.mu.Lock()
	defer c.mu.Unlock()
	if !a.metrics.counting.TryLock() { // the writer may be busy with a large request
		return false
	}
	defer a.metrics.counting.Unlock()
	c.writer.outcome(it.outcome, false)
	return true
}
