package audit

import "github.com/ackproxy/ackproxy/policy"

// maxCountedFrame limits the requests that are counted on the goroutine of their connection, in bytes.
const maxCountedFrame = 4 << 10

// countNow adds a small outcome to the metrics while nobody needs lines. That takes less time than passing it to the
// writer. It returns false if the outcome has to be queued instead.
func (a *Auditor) countNow(o *policy.Outcome) bool {
	if a.writer.active() || !unedited(o) || len(o.Request.Frame) > maxCountedFrame {
		return false
	}
	select {
	case <-a.queue.closing:
		return false
	default:
	}
	w := a.counters.Get().(*writer)
	defer a.counters.Put(w)
	if !w.ownJoin.load(&o.Request) || !a.metrics.counting.TryLock() { // the writer may be busy with a large request
		return false
	}
	defer a.metrics.counting.Unlock()
	w.loaded(o, &w.ownJoin)
	return true
}
