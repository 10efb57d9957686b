package audit

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// item is one element of the queue: an outcome, a lease, a control event, a gap for outcomes that were dropped, or a
// request to reopen the files.
type item struct {
	outcome *policy.Outcome
	lease   *lease
	intent  *journal.Intent // of the outcome; alone if the outcome did not fit
	draft   *draft          // of the intent
	control *control
	gap     *loss
	reopen  bool
	start   bool   // control is the start event
	cost    int64  // in bytes: the memory that it keeps, or the size of its lines, whichever is greater
	large   bool   // the second result of cost
	from    string // id of the connection
	seen    bool   // it acknowledges something in a partition with known deliveries
}

// account is what one connection has in the queue.
type account struct {
	bytes int64
	full  bool // its last outcome did not fit
}

// queue is a FIFO queue with a limit in bytes. Many goroutines put items into it, and one takes them.
//
// A connection may use as much of the queue as it leaves free for all others. For acknowledgements without a known
// delivery, which a client may have invented, it may use only half of that. So a connection that floods the queue loses
// only its own events, and the invented ones first.
//
// Items that do not fit are dropped and counted. The count becomes a gap item. It is queued before the next item that
// fits from a connection that has lost some, so that it appears in the right place. Once a connection's share is full,
// nothing more fits until a quarter of it is free. Otherwise an overload would produce single events and gaps in turn.
type queue struct {
	mu       sync.Mutex
	ring     []item // its length is a power of two, and grows as needed
	head, n  int
	bytes    int64 // of items that are queued, or taken and not yet released
	held     int64 // bytes of lines that wait for a failing sink; only for the gauge
	limit    int64
	accounts map[string]account // by id, for connections that have something in the queue
	gap      *loss              // what was dropped since the last item was queued
	closed   bool
	waiting  bool          // the taker sleeps until it gets the wake token
	wake     chan struct{} // one token
	closing  chan struct{} // closed when the queue is closed
	inFlight int           // items that were taken and not yet released
	gauge    prometheus.Gauge
}

func newQueue(limit int64, gauge prometheus.Gauge) *queue {
	return &queue{ring: make([]item, 256), limit: limit, accounts: make(map[string]account), wake: make(chan struct{}, 1), closing: make(chan struct{}), gauge: gauge}
}

// put queues an item. It returns false if the item does not fit. The caller must then count it with drop. An item with
// cost 0 always fits.
func (q *queue) put(it item) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	if it.cost > 0 {
		fits, due := q.admit(&it)
		if !fits {
			return false
		}
		if due && q.gap != nil {
			q.push(item{gap: q.gap})
			q.gap = nil
		}
	}
	q.push(it)
	q.gauge.Set(float64(q.bytes + q.held))
	q.rouse()
	return true
}

// rouse wakes the taker if it sleeps.
func (q *queue) rouse() {
	if q.waiting {
		q.waiting = false
		q.wake <- struct{}{} // does not block: sleep and awake make sure that the channel is empty
	}
}

// admit decides whether an item fits. due is true if a gap must be queued first, because the connection had no room
// before. An item that is larger than any share is accepted when the queue is empty, because its memory is in use
// anyway. It then counts as a third of the queue, so that other connections still have room.
func (q *queue) admit(it *item) (fits, due bool) {
	s, alone := q.accounts[it.from], q.bytes == 0
	if alone {
		it.cost = min(it.cost, max(q.limit/3, 1))
	}
	room := q.limit - q.bytes - it.cost
	if !it.seen {
		room /= 2
	}
	if s.full {
		room -= room / 4
	}
	due = s.full || alone
	s.full = !alone && s.bytes+it.cost > room
	if !s.full {
		s.bytes += it.cost
	}
	if s.bytes > 0 { // only connections that have something in the queue have an account
		q.accounts[it.from] = s
	}
	return !s.full, due
}

func (q *queue) push(it item) {
	if q.n == len(q.ring) {
		grown := make([]item, 2*len(q.ring))
		for i := range q.n {
			grown[i] = q.ring[(q.head+i)&(len(q.ring)-1)]
		}
		q.ring, q.head = grown, 0
	}
	q.ring[(q.head+q.n)&(len(q.ring)-1)] = it
	q.n++
	q.bytes += it.cost
}

// drop adds events to the gap at the end of the queue.
func (q *queue) drop(events [eventTypes]uint64, group []byte, at time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed { // the log has ended, so nothing can be added
		return
	}
	if q.gap == nil {
		q.gap = new(loss)
	}
	for typ, n := range events {
		q.gap.count(eventType(typ), n, at)
	}
	q.gap.group(group)
	q.rouse() // if the queue is empty by now, the gap must be written at once
}

// take moves up to cap(dst) items to dst. The gap comes after everything that was queued before it.
func (q *queue) take(dst []item) []item {
	q.mu.Lock()
	defer q.mu.Unlock()
	for dst = dst[:0]; q.n > 0 && len(dst) < cap(dst); q.n-- {
		dst = append(dst, q.ring[q.head])
		q.ring[q.head] = item{}
		q.head = (q.head + 1) & (len(q.ring) - 1)
	}
	if q.n == 0 && q.gap != nil && len(dst) < cap(dst) {
		dst = append(dst, item{gap: q.gap})
		q.gap = nil
	}
	q.inFlight = len(dst)
	return dst
}

// release frees the room of items that were taken.
func (q *queue) release(items []item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range items {
		it := &items[i]
		q.bytes -= it.cost
		if s, ok := q.accounts[it.from]; ok && it.cost > 0 {
			if s.bytes -= it.cost; s.bytes > 0 {
				q.accounts[it.from] = s
			} else {
				delete(q.accounts, it.from)
			}
		}
		*it = item{}
	}
	q.inFlight = 0
	q.gauge.Set(float64(q.bytes + q.held))
}

// hold notes how many bytes of lines wait for sinks.
func (q *queue) hold(bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held = bytes
	q.gauge.Set(float64(q.bytes + q.held))
}

// rest is the state of the queue after the taker has taken everything.
type rest uint8

const (
	wait  rest = iota // the queue is empty; the next put sends the wake token
	more              // more items have arrived
	ended             // the queue is closed and empty
)

// sleep tells the taker whether to wait for the wake token.
func (q *queue) sleep() rest {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.n > 0 || q.gap != nil:
		return more
	case q.closed:
		return ended
	}
	q.waiting = true
	return wait
}

// awake must be called after the wait that sleep has allowed, however it ended.
func (q *queue) awake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = false
	select {
	case <-q.wake:
	default:
	}
}

// close makes put refuse further items. Items in the queue can still be taken. It may be called more than once.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.closed = true
		close(q.closing)
		q.rouse()
	}
}

// queued returns the number and size of the items that wait or are being written.
func (q *queue) queued() (items int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.n + q.inFlight, q.bytes
}
