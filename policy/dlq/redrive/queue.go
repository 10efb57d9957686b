package redrive

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// Dead letters and source records reach their target through one queue. This file works it off.

const (
	// maxQueuedBytes limits what is read while records wait, since each keeps its fetch response in memory.
	maxQueuedBytes = 16 << 20
	// maxConflictPause keeps concurrent runs from meeting again at once.
	maxConflictPause = 50 * time.Millisecond
	rivalPause       = 100 * time.Millisecond
)

var errLimitReached = errors.New("the limit is reached")

// candidate is a record that the run wants to replay.
type candidate struct {
	dead *deadLetter // the fullest of the record
	key  indexKey
	// closedAs returns the state that has ended the need for a replay since the record was selected, or "".
	closedAs func() string

	// The checks of the target set the following.

	editedValue     []byte
	editChecksum    uint32 // 0: the value is not edited
	copy            copies.Copy
	repeatingGroups []string
	refusal         error // the target has refused copy
}

// replayQueue has the candidates that are neither replayed nor skipped yet.
type replayQueue struct {
	waiting []*candidate
	// awaited has those in an unfinished intent: another run is sending them, or was interrupted.
	awaited map[*history.Claim]*candidate
	// revoked has the intents that this run has revoked, and must end. They share one wait.
	revoked   []*shipment
	bytesRead int // since the queue was last empty
}

func (q *replayQueue) len() int { return len(q.waiting) + len(q.awaited) }

func (q *replayQueue) hasRevoked(intent *history.Intent) bool {
	return slices.ContainsFunc(q.revoked, func(s *shipment) bool { return s.Intent == intent })
}

// enqueue returns errLimitReached if Options.Limit leaves no room for the candidate.
func (r *redriver) enqueue(ctx context.Context, c *candidate) error {
	if r.countAllowedByLimit() <= r.queue.len() {
		if err := r.drainQueue(ctx); err != nil || r.countIfClosed(c) {
			return err
		}
	}
	if r.countAllowedByLimit() <= 0 {
		r.result.Limited = true
		return errLimitReached
	}

	r.queue.waiting = append(r.queue.waiting, c)
	return nil
}

// replayIfFull follows each record that was read, whether or not it became a candidate.
func (r *redriver) replayIfFull(ctx context.Context, bytesRead int) error {
	if len(r.queue.waiting) == 0 {
		return nil
	}
	r.queue.bytesRead += bytesRead
	if len(r.queue.waiting) < history.MaxIntentRecords && r.queue.bytesRead < maxQueuedBytes {
		return nil
	}
	return r.replayWhile(ctx, func() bool { return len(r.queue.waiting) > 0 }, false)
}

// drainQueue also waits for the records that other runs are sending.
func (r *redriver) drainQueue(ctx context.Context) error {
	return r.replayWhile(ctx, func() bool { return r.queue.len()+len(r.queue.revoked) > 0 }, true)
}

func (r *redriver) replayWhile(ctx context.Context, hasWork func() bool, isLast bool) error {
	r.queue.bytesRead = 0
	for hasWork() {
		err := r.takeNextStep(ctx, isLast)
		if errors.Is(err, errConflict) {
			err = contexts.Sleep(ctx, rand.N(maxConflictPause))
		}
		if err != nil {
			return err
		}
		r.reportProgress()
	}
	return nil
}

func (r *redriver) takeNextStep(ctx context.Context, isLast bool) error {
	if !r.DryRun {
		if err := r.readNewHistory(ctx); err != nil {
			return err
		}
	}
	r.sortQueue()

	if intent := r.findAbandonedIntent(isLast); intent != nil {
		return r.takeOverIntent(ctx, intent)
	}
	if len(r.queue.waiting) > 0 {
		return r.replayNextBatch(ctx)
	}
	if len(r.queue.revoked) > 0 && isLast {
		return r.endRevokedIntent(ctx, r.queue.revoked[0])
	}
	if len(r.queue.awaited) > 0 && isLast {
		return contexts.Sleep(ctx, rivalPause)
	}
	return nil
}

// sortQueue applies what the history has gained.
func (r *redriver) sortQueue() {
	r.queue.revoked = slices.DeleteFunc(r.queue.revoked, func(s *shipment) bool { return s.Intent.IsFinished })
	for claim, c := range r.queue.awaited {
		if claim.Intent.IsFinished {
			delete(r.queue.awaited, claim)
			r.queue.waiting = append(r.queue.waiting, c)
		}
	}

	r.queue.waiting = slices.DeleteFunc(r.queue.waiting, func(c *candidate) bool {
		if r.countIfClosed(c) {
			return true
		}
		claim := r.findClaim(c)
		switch {
		case claim == nil:
			return false
		case r.DryRun:
			r.warnOnce("another redrive has begun to replay some of these records: those that it has sent are not sent again")
			return false
		case r.queue.awaited[claim] != nil:
			r.result.Duplicates++
		default:
			r.queue.awaited[claim] = c
		}
		return true
	})
}

// findClaim returns the place of a candidate in an unfinished intent, or nil.
func (r *redriver) findClaim(c *candidate) *history.Claim {
	for _, claim := range r.history.findClaims(&c.dead.source) {
		entry := &claim.Entry
		isForGroup := entry.Target == c.dead.source.Target || entry.ForGroups.Covers(c.dead.Group)
		if isForGroup && (r.scope == "" || entry.Group == r.scope) {
			return claim
		}
	}
	return nil
}

// findClosedState returns why a candidate no longer needs a replay, or "".
func (r *redriver) findClosedState(c *candidate) string {
	if r.index.states[c.key].flags&flagReplayed != 0 {
		return stateReplayed
	}
	return c.closedAs()
}

func (r *redriver) countIfClosed(c *candidate) (isClosed bool) {
	state := r.findClosedState(c)
	r.result.countClosed(state)
	return state != ""
}

func (r *redriver) reportProgress() {
	if r.Progress != nil {
		r.Progress(r.result.Redriven, max(r.selectedRecords, r.result.Redriven))
	}
}
