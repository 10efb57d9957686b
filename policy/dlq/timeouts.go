package dlq

import (
	"context"
	"slices"
	"time"
)

const (
	// reserved for returning the verdict before the chain's deadline; at most a tenth of the available time
	verdictMargin    = 100 * time.Millisecond
	unlimitedTimeout = time.Hour
	minStepTimeout   = 50 * time.Millisecond // time to produce and to spool, even if less is left of a lock
)

// computeTimeouts returns how long it may take to create and produce the dead letters of a request, and then how long
// to fetch the remaining records and to write to the spool. Normally both depend on the remaining lock. Other records
// that the client accepts have to wait as well, and the broker refuses them after their lock has run out. But if a
// record would be lost without its dead letter, the dead letter is more important, and the lock is ignored.
func (w *writeJob) computeTimeouts() (produceTimeout, spoolTimeout time.Duration) {
	budget, hasSpool := w.policy.config.Budget, w.policy.outbox.Spool() != nil
	produceTimeout, spoolTimeout = w.timeoutsWithinLock()
	switch mayLose := w.mayLoseRecord(); {
	case mayLose && hasSpool:
		spoolTimeout = unlimitedTimeout
	case mayLose:
		produceTimeout = budget
		spoolTimeout = 0
	case !hasSpool:
		spoolTimeout = 0
	}

	return produceTimeout, spoolTimeout
}

// timeoutsWithinLock returns the times that depend only on the lock: a quarter of what is left for producing, and half
// of it for everything. Both are long enough for brokers and a disk that work normally.
func (w *writeJob) timeoutsWithinLock() (produceTimeout, spoolTimeout time.Duration) {
	left := w.minRemainingLock(w.policy.deps.Now())
	produceTimeout = min(w.policy.config.Budget, max(left/4, minStepTimeout))
	return produceTimeout, max(left/2-produceTimeout, minStepTimeout)
}

// mayLoseRecord reports whether any record of the request would or might be lost without a dead letter.
func (w *writeJob) mayLoseRecord() bool {
	for it := range w.pendingItems() {
		state := w.policy.chooseFallback(it, w.group)
		if state == stateForwarded || (state != stateReleased && !w.group.WillRedeliver(it.deliveryCount)) {
			return true
		}
	}
	return false
}

// startRequestTimers starts the timers of a decision. The time for producing ends first, and spoolTimeout is then left
// for the rest. The chain's deadline may be earlier. Without a deadline, spoolTimeout is at most spoolWriteTimeout.
func (w *writeJob) startRequestTimers(
	ctx context.Context,
	produceTimeout, spoolTimeout time.Duration,
) (produceCtx context.Context, cancel context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok { // the chain's deadline, after which the verdict is ignored
		left := time.Until(end)
		produceTimeout = min(produceTimeout, left/2)
		reserve := min(verdictMargin, left/10)
		// finishing a full chunk takes time, too
		if slices.ContainsFunc(w.partitions, func(p partitionItems) bool { return p.exceedsMaxLetters }) {
			reserve = left / 6
		}
		spoolTimeout = min(spoolTimeout, left-produceTimeout-reserve)
	} else {
		spoolTimeout = min(spoolTimeout, spoolWriteTimeout)
	}

	lastWrite := min(spoolTimeout/2, spoolWriteTimeout) // for the records that were fetched last
	return w.startTimers(ctx, produceTimeout, produceTimeout+spoolTimeout-lastWrite, produceTimeout+spoolTimeout)
}

// deadlineExtension lets the time for producing begin anew with each record that is fetched again. Without a spool, the
// records of a large fetch would otherwise share the time that is meant for the Produce response.
type deadlineExtension struct {
	limitCtx    context.Context // half of the lock, or the chain's deadline
	stepTimeout time.Duration
	extendedAt  time.Time
	cancels     []context.CancelFunc
}

// enableDeadlineExtension prepares extendDeadline. The caller must call cancel when the decision is made.
func (w *writeJob) enableDeadlineExtension(ctx context.Context, stepTimeout time.Duration) (cancel func()) {
	maxTotal := unlimitedTimeout
	if !w.mayLoseRecord() {
		maxTotal = w.minRemainingLock(w.policy.deps.Now()) / 2
	}
	if end, ok := ctx.Deadline(); ok {
		left := time.Until(end)
		maxTotal = min(maxTotal, left-min(verdictMargin, left/10))
	}
	if maxTotal <= stepTimeout {
		return func() {}
	}

	limit, stop := context.WithTimeout(ctx, maxTotal)
	p := &deadlineExtension{
		limitCtx:    limit,
		stepTimeout: stepTimeout,
		extendedAt:  time.Now(),
		cancels:     []context.CancelFunc{stop},
	}

	w.extension = p
	return func() {
		for _, stop := range p.cancels {
			stop()
		}
	}
}

// extendDeadline returns the context for the next dead letters, after a record was fetched again. A topic that takes
// nothing still ends the wait in time: its dead letters keep their memory, so no more records are fetched.
func (w *writeJob) extendDeadline(produceCtx context.Context) context.Context {
	p := w.extension
	// few timers for many small records
	if p == nil || produceCtx.Err() != nil || time.Since(p.extendedAt) < p.stepTimeout/10 {
		return produceCtx
	}
	next, stop := context.WithTimeout(p.limitCtx, p.stepTimeout)
	p.cancels = append(p.cancels, stop)
	p.extendedAt = time.Now()
	w.decisionCtx = next
	w.refetchCtx = next
	return next
}

// startArchivedTimers starts the timers for an archived record. No lock and no client wait for it.
func (w *writeJob) startArchivedTimers(
	fetchTimeout time.Duration,
) (produceCtx context.Context, cancel context.CancelFunc) {
	produceTimeout := archivedChunkTimeout
	if w.policy.outbox.Spool() != nil { // leave time for the spool
		produceTimeout = min(w.policy.config.Budget, archivedChunkTimeout/4)
	}
	return w.startTimers(w.policy.tasks.Context(), produceTimeout, fetchTimeout, archivedChunkTimeout)
}

// startTimers sets the deadlines for producing, for fetching, and for everything.
func (w *writeJob) startTimers(
	ctx context.Context,
	produceTimeout, refetchTimeout, totalTimeout time.Duration,
) (produceCtx context.Context, cancel context.CancelFunc) {
	var cancelAll, cancelFetching, cancelProducing context.CancelFunc
	w.decisionCtx, cancelAll = context.WithTimeout(ctx, totalTimeout)
	w.refetchCtx, cancelFetching = context.WithTimeout(w.decisionCtx, refetchTimeout)
	produceCtx, cancelProducing = context.WithTimeout(w.decisionCtx, produceTimeout)
	return produceCtx, func() { cancelProducing(); cancelFetching(); cancelAll() }
}

// minRemainingItemLock returns the shortest remaining time of the locks, or fallback if none is known.
func minRemainingItemLock(partitions []partitionItems, now time.Time, fallback time.Duration) time.Duration {
	left := fallback
	known := false
	for i := range partitions {
		for _, it := range partitions[i].items {
			if it.lockExpiresAt.IsZero() {
				continue
			}
			if d := it.lockExpiresAt.Sub(now); !known || d < left {
				left = d
				known = true
			}
		}
	}

	return max(left, 0)
}

// minRemainingLock returns the shortest remaining time of all locks that matter: the locks of rejected records, and
// the unexpired locks of other acknowledged records.
func (w *writeJob) minRemainingLock(now time.Time) time.Duration {
	left := minRemainingItemLock(w.partitions, now, w.group.Lock)
	for i := range w.request.Partitions {
		for _, a := range w.request.Partitions[i].Acquired {
			if d := a.LockUntil.Sub(now); d > 0 { // otherwise the lock has run out, or is not known
				left = min(left, d)
			}
		}
	}
	return left
}
