package dlq

import (
	"context"
	"slices"
	"time"
)

const (
	answerTime = 100 * time.Millisecond // reserved for returning the verdict before the chain's deadline; at most a tenth of the available time
	anyTime    = time.Hour
	leastTime  = 50 * time.Millisecond // for producing and for the spool, even if less is left of a lock
)

// times returns how long it may take to create and produce the dead letters of a request, and then how long to fetch the remaining records and to write to the spool. Normally both depend on the remaining lock. Other records that the client accepts have to wait as well, and the broker refuses them after their lock has run out. But if a record would be lost without its dead letter, the dead letter is more important, and the lock is ignored.
func (w *work) times() (produce, late time.Duration) {
	budget, spools := w.policy.config.Budget, w.policy.outbox.Spool() != nil
	produce, late = w.withinLock()
	switch gone := w.loses(); {
	case gone && spools:
		late = anyTime
	case gone:
		produce = budget
		late = 0
	case !spools:
		late = 0
	}
	return produce, late
}

// withinLock returns the times that depend only on the lock: a quarter of what is left for producing, and half of it
// for everything. Both are long enough for brokers and a disk that work normally.
func (w *work) withinLock() (produce, late time.Duration) {
	left := w.lockLeft(w.policy.deps.Now())
	produce = min(w.policy.config.Budget, max(left/4, leastTime))
	return produce, max(left/2-produce, leastTime)
}

// loses reports whether any record of the request would or might be lost without a dead letter.
func (w *work) loses() bool {
	for it := range w.pending() {
		f := w.policy.choose(it, w.group)
		if f == forwarded || f != released && !w.group.ComesAgain(it.count) {
			return true
		}
	}
	return false
}

// begin starts the timers of a decision. The time for producing ends first, and spoolTimeout is then left for the rest. The chain's deadline may be earlier. Without a deadline, spoolTimeout is at most spoolTime.
func (w *work) begin(ctx context.Context, produce, late time.Duration) (producing context.Context, cancel context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok { // the chain's deadline, after which the verdict is ignored
		left := time.Until(end)
		produce = min(produce, left/2)
		reserve := min(answerTime, left/10)
		if slices.ContainsFunc(w.parts, func(p part) bool { return p.beyond }) { // finishing a full chunk takes time, too
			reserve = left / 6
		}
		late = min(late, left-produce-reserve)
	} else {
		late = min(late, spoolTime)
	}
	lastWrite := min(late/2, spoolTime) // for the records that were fetched last
	return w.startTimers(ctx, produce, produce+late-lastWrite, produce+late)
}

// prolongation lets the time for producing begin anew with each record that is fetched again. Without a spool, the records of a large fetch would otherwise share the time that is meant for the Produce response.
type prolongation struct {
	limit context.Context // half of the lock, or the chain's deadline
	each  time.Duration
	last  time.Time
	stops []context.CancelFunc
}

// allowProlonging prepares extendDeadline. The caller must call cancel when the decision is made.
func (w *work) allowProlonging(ctx context.Context, each time.Duration) (cancel func()) {
	most := anyTime
	if !w.loses() {
		most = w.lockLeft(w.policy.deps.Now()) / 2
	}
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		most = min(most, left-min(answerTime, left/10))
	}
	if most <= each {
		return func() {}
	}
	limit, stop := context.WithTimeout(ctx, most)
	p := &prolongation{limit: limit, each: each, last: time.Now(), stops: []context.CancelFunc{stop}}
	w.prolonged = p
	return func() {
		for _, stop := range p.stops {
			stop()
		}
	}
}

// prolong returns the context for the next dead letters, after a record was fetched again. A topic that takes nothing
// still ends the wait in time: its dead letters keep their memory, so no more records are fetched.
func (w *work) prolong(producing context.Context) context.Context {
	p := w.prolonged
	if p == nil || producing.Err() != nil || time.Since(p.last) < p.each/10 { // few timers for many small records
		return producing
	}
	next, stop := context.WithTimeout(p.limit, p.each)
	p.stops = append(p.stops, stop)
	p.last = time.Now()
	w.all = next
	w.fetching = next
	return next
}

// beginArchived starts the timers for an archived record. No lock and no client wait for it.
func (w *work) beginArchived() (producing context.Context, cancel context.CancelFunc) {
	produce := archivedTime
	if w.policy.outbox.Spool() != nil { // leave time for the spool
		produce = min(w.policy.config.Budget, archivedTime/4)
	}
	return w.startTimers(w.policy.tasks.Context(), produce, archivedTime/2, archivedTime) // leaves time to write if the source does not respond
}

// startTimers sets the deadlines for producing, for fetching, and for everything.
func (w *work) startTimers(ctx context.Context, produce, fetch, all time.Duration) (producing context.Context, cancel context.CancelFunc) {
	var cancelAll, cancelFetching, cancelProducing context.CancelFunc
	w.all, cancelAll = context.WithTimeout(ctx, all)
	w.fetching, cancelFetching = context.WithTimeout(w.all, fetch)
	producing, cancelProducing = context.WithTimeout(w.all, produce)
	return producing, func() { cancelProducing(); cancelFetching(); cancelAll() }
}

// lockLeft returns the shortest remaining time of the locks, or fallback if none is known.
func lockLeft(parts []part, now time.Time, otherwise time.Duration) time.Duration {
	left := otherwise
	known := false
	for i := range parts {
		for _, it := range parts[i].items {
			if it.lockUntil.IsZero() {
				continue
			}
			if d := it.lockUntil.Sub(now); !known || d < left {
				left = d
				known = true
			}
		}
	}
	return max(left, 0)
}

// lockLeft returns the shortest remaining time of all locks that matter: those of rejected records, and those of other
// acknowledged records that have not run out yet.
func (w *work) lockLeft(now time.Time) time.Duration {
	left := lockLeft(w.parts, now, w.group.Lock)
	for i := range w.request.Partitions {
		for _, a := range w.request.Partitions[i].Acquired {
			if d := a.LockUntil.Sub(now); d > 0 { // otherwise the lock has run out, or is not known
				left = min(left, d)
			}
		}
	}
	return left
}
