package audit

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

const (
	// flushAt is the size of the lines, in bytes, that triggers a write. Larger writes are no faster: what costs most is
	// that the writer wakes up, and the kernel then moves threads between cores.
	flushAt = 64 << 10
	// takeUpTo is the number of items taken from the queue at a time.
	takeUpTo = 128
	// linger is the shortest time between two checks of an empty queue. So events that come close together share one
	// write and one wake-up.
	linger = 4 * time.Millisecond
)

// writer takes items from the queue, and writes their lines. Only the goroutine of run uses it, except for the atomics.
type writer struct {
	formatter
	join    *joiner // of the current outcome: ownJoin, or that of its draft
	ownJoin joiner
	page    pages
	series  *series        // of the current partition
	name    string         // of the current topic; empty if unknown
	drafted *draft         // the draft that is being made; may be nil
	odd     []string       // anomalies of the current event
	holder  policy.Request // says which member held the current lease

	queue   *queue
	metrics *metrics
	outs    []*output
	recent  *recent
	buf     []byte
	tally   loss // counts the lines in buf
	now     func() time.Time
	timer   *time.Timer   // used by rest
	done    chan struct{} // closed when run returns
	err     error         // result of run; read it only after done is closed

	journal    *journalFiles
	digests    digester
	shedder    shedder
	unresolved []*journal.Intent // their lines are formatted, but no sink has them yet
	draft      bool              // this writer only formats intents: its lines stay in buf

	onError    func(error) // may be nil
	reported   time.Time   // when a gap was last reported
	unreported uint64      // lost events since then

	kept                uint64 // events that no sink has lost
	written, held, head atomic.Uint64
	ctx                 context.Context // ends when Close gives up
	abort               context.CancelFunc
}

func newWriter(cfg Config, a *Auditor, outs []*output, s seams) *writer {
	var seed [10]byte
	s.random(seed[:])
	ctx, abort := context.WithCancel(context.Background())
	return &writer{
		ctx: ctx, abort: abort, journal: a.journal,
		formatter: formatter{
			stream:    string(appendText(nil, a.stream)),
			instance:  string(appendText(nil, cfg.Instance)),
			version:   string(appendText(nil, cfg.Version)),
			ids:       newIDs(seed),
			topicName: cfg.TopicName,
			limits:    cfg.DeliveryLimits,
		},
		queue: a.queue, metrics: a.metrics, outs: outs, recent: &a.recent, now: s.now, done: a.done,
		timer: time.NewTimer(linger), onError: cfg.OnError,
		buf: make([]byte, 0, flushAt+2*maxLine),
	}
}

// active reports whether anybody needs the lines.
func (w *writer) active() bool { return w.draft || len(w.outs) > 0 || w.recent.followed() }

// run writes until the queue is closed and empty. Then it writes the stop event.
func (w *writer) run() {
	defer close(w.done)
	items := make([]item, 0, takeUpTo)
	for {
		w.recover(false)
		w.reopen()
		items = w.queue.take(items)
		earlier := len(w.unresolved)
		for _, it := range items {
			w.item(it)
			w.digestIfFull()
		}
		w.reportShed(false)
		w.digestIfDue()
		w.flush()
		w.resolve(earlier)
		idle := len(items) < cap(items)
		w.queue.release(items)
		if idle && !w.rest() {
			break
		}
	}
	w.stop()
}

func (w *writer) item(it item) {
	switch {
	case it.outcome != nil:
		if w.ctx.Err() == nil {
			if !w.shed(&it) {
				w.metrics.counting.Lock()
				if it.draft.covers(it.outcome) {
					w.loaded(it.outcome, &it.draft.join)
				} else {
					w.outcome(it.outcome, it.large)
				}
				w.metrics.counting.Unlock()
			}
			if it.intent != nil {
				w.unresolved = append(w.unresolved, it.intent)
			}
		}
		it.outcome.Release()
		it.draft.release()
	case w.ctx.Err() != nil:
	case !w.active():
	case it.start:
		w.start(it.control)
	case it.intent != nil:
		w.replay(it.intent, false)
	case it.lease != nil:
		w.lease(it.lease)
		it.lease.release()
	case it.reopen:
		w.flush()
		for _, o := range w.outs {
			o.again = o.typ == File
		}
		w.reopen()
	case it.gap != nil:
		w.buf = w.gap(w.buf, it.gap, "", w.now())
		w.line(auditControl, 1, nil)
		w.reportGap(it.gap.events())
	default:
		w.controlLine(it.control)
	}
}

// reportGap reports that events were lost because the queue was full, at most every reportEvery. It is called only when
// the gap is written, because this goroutine may have been blocked by a sink until then.
func (w *writer) reportGap(events uint64) {
	w.unreported += events
	if now := w.now(); w.onError != nil && (w.reported.IsZero() || now.Sub(w.reported) >= reportEvery) {
		w.onError(fmt.Errorf("audit: the queue was full: %d events lost", w.unreported))
		w.reported, w.unreported = now, 0
	}
}

func (w *writer) controlLine(c *control) {
	w.buf = w.control(w.buf, c.kind, c.at)
	w.buf = append(append(w.buf, c.body...), "}}\n"...)
	w.line(auditControl, 1, nil)
}

// line counts a complete line in buf. events is 1 for the first line of an event, and 0 for the others.
func (w *writer) line(typ eventType, events uint64, o *policy.Outcome) {
	if o == nil {
		w.lineOf(typ, events, time.Time{}, nil)
	} else {
		w.lineOf(typ, events, eventTime(o), o.Request.GroupID)
	}
}

// lineOf is line for events without an outcome. A zero time means now. A nil group means none.
func (w *writer) lineOf(typ eventType, events uint64, at time.Time, group []byte) {
	if w.draft {
		return
	}
	w.seq++
	w.tally.group(group)
	if at.IsZero() {
		at = w.now()
	}
	w.tally.count(typ, events, at)
	if w.tally.firstSeq == 0 {
		w.tally.firstSeq = w.seq
	}
	w.tally.lastSeq = w.seq
	if len(w.buf) >= flushAt {
		w.flush()
	}
}

// flush writes the lines in buf to every sink.
func (w *writer) flush() {
	if len(w.buf) == 0 {
		return
	}
	now, events, kept := w.now(), w.tally.events(), true
	w.recent.write(w.buf, w.tally.lastSeq-w.tally.firstSeq+1)
	for _, o := range w.outs {
		kept = o.write(w.buf, &w.tally, now) && kept
	}
	w.hash(w.buf, now)
	w.head.Store(w.seq)
	w.metrics.headSeq.Set(float64(w.seq))
	switch {
	case len(w.outs) == 0: // only followers get the lines
	case kept:
		w.kept += events
	default:
		w.metrics.drop(events)
	}
	w.countHeld()
	w.buf = w.buf[:0]
	w.tally.reset()
}

// countHeld separates events that all sinks have written from events that still wait for a sink.
func (w *writer) countHeld() {
	n, bytes := uint64(0), 0
	for _, o := range w.outs {
		n, bytes = max(n, o.heldTally.events()), bytes+len(o.held)
	}
	w.held.Store(n)
	w.queue.hold(int64(bytes))
	if before, now := w.written.Load(), w.kept-min(n, w.kept); now > before {
		w.written.Store(now)
		w.metrics.written.Add(float64(now - before))
	}
}

// recover tries failing sinks again. If a sink works again, recover logs what was lost before any later line is
// written.
func (w *writer) recover(last bool) {
	for _, o := range w.outs {
		if o.failing() && o.retry(w.now(), last) {
			if o.lost.events() > 0 {
				w.buf = w.gap(w.buf, &o.lost, o.name, w.now())
				o.lost.reset()
				w.line(auditControl, 1, nil)
			}
			w.countHeld()
		}
	}
}

// reopen opens files again if that was requested. It waits while a sink fails, because the end of an incomplete line
// belongs in the old file.
func (w *writer) reopen() {
	for _, o := range w.outs {
		if !o.again || o.failing() {
			continue
		}
		o.again = false
		if err := o.to.Reopen(); err == nil {
			o.mend()
		} else if w.onError != nil {
			w.onError(fmt.Errorf("audit sink %s: cannot be reopened, lines still go to the old file: %w", o.name, err))
		}
	}
}

// rest waits for something to do, at least for linger. It returns false if the queue is closed and empty. While it
// waits, it wakes up for failing sinks and for digests.
func (w *writer) rest() bool {
	w.timer.Reset(linger)
	select {
	case <-w.timer.C:
	case <-w.queue.closing:
	}
	if r := w.queue.sleep(); r != wait {
		return r == more
	}
	var retry <-chan time.Time
	if d, ok := w.nextWakeUp(); ok {
		w.timer.Reset(d)
		retry = w.timer.C
	}
	select {
	case <-w.queue.wake:
	case <-retry:
	}
	w.queue.awake()
	return true
}

func (w *writer) nextWakeUp() (d time.Duration, ok bool) {
	for _, o := range w.outs {
		if o.busy() {
			return linger, true
		}
		ok = ok || o.failing()
	}
	if ok || !w.shedder.due.IsZero() {
		return retryEvery, true
	}
	return w.digests.due.Sub(w.now()), !w.digests.due.IsZero()
}
