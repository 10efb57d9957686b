package redrive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file finishes or ends the intent of a run that was killed or frozen. That run may still wake up.

const (
	// abandonedAfter is the age at which an intent is taken over. A wrong guess costs only time.
	abandonedAfter = 5 * batchDuration
	// lease is how long a run sends copies without reading the history. An intent ends well over a lease after it was
	// revoked, so that requests on their way have arrived.
	lease = 2 * time.Second
	// revocationWait is the time between the revocation of an intent and its end.
	revocationWait = lease * 5 / 2
)

// causeInterrupted in Options.Include replays the records of an interrupted run whose copies may have expired.
const causeInterrupted = "interrupted"

// readNewHistory begins a lease.
func (r *redriver) readNewHistory(ctx context.Context) error {
	startedAt := time.Now()
	if err := r.history.readToEnd(ctx, true, r.applyHistoryEntry); err != nil {
		return err
	}
	r.historyReadAt = startedAt
	return nil
}

// renewLease reads again if the run may have been frozen during a read. It does so once, since the brokers may be slow.
func (r *redriver) renewLease(ctx context.Context) error {
	for reads := 0; reads < 2 && !r.hasLease(); reads++ {
		if err := r.readNewHistory(ctx); err != nil {
			return err
		}
	}
	return nil
}

// hasLease looks at both clocks, because the monotonic one stands still while a machine sleeps.
func (r *redriver) hasLease() bool {
	return max(time.Since(r.historyReadAt), time.Since(r.historyReadAt.Round(0))) < lease
}

func isAbandoned(intent *history.Intent) bool { return time.Since(intent.WrittenAt) > abandonedAfter }

// findAbandonedIntent returns an intent with awaited candidates, or nil. While further candidates may come, it returns
// only one that has all its records.
func (r *redriver) findAbandonedIntent(isLast bool) *history.Intent {
	if len(r.queue.awaited) == 0 {
		return nil
	}

	isAwaited := func(claim *history.Claim) bool { return r.queue.awaited[claim] != nil }
	isMissing := func(claim *history.Claim) bool { return !isAwaited(claim) }
	for _, intent := range r.history.intents.Unfinished() {
		isReady := isLast || !slices.ContainsFunc(intent.Claims, isMissing)
		if isAbandoned(intent) && isReady && slices.ContainsFunc(intent.Claims, isAwaited) && !r.queue.hasRevoked(intent) {
			return intent
		}
	}
	return nil
}

// endUnwantedIntents ends the abandoned intents whose dead letters the run has read, but does not replay. What has
// arrived then counts as replayed.
func (r *redriver) endUnwantedIntents(ctx context.Context) {
	if r.DryRun {
		return
	}

	wasRead := func(claim *history.Claim) bool {
		if claim == nil {
			return false
		}
		_, _, found := r.index.lookupState(&claim.Entry)
		return found
	}
	warnIfFailed := func(err error) {
		if err != nil && !errors.Is(err, errConflict) {
			r.warnOnce("an interrupted redrive stays unfinished: " + err.Error())
		}
	}
	for _, intent := range r.history.intents.Unfinished() {
		if !isAbandoned(intent) || !slices.ContainsFunc(intent.Claims, wasRead) {
			continue
		}
		warnIfFailed(r.takeOverIntent(ctx, intent))
	}
	warnIfFailed(r.drainQueue(ctx))
}

// takeOverIntent sends the rest of an intent as far as this run would send the same records. A broker would take
// another record under a used sequence number for a duplicate, and a writer of the history must not choose targets.
func (r *redriver) takeOverIntent(ctx context.Context, intent *history.Intent) error {
	s := &shipment{candidates: make([]*candidate, len(intent.Claims))}
	s.Intent = intent
	isCertain, err := r.findArrived(ctx, s)
	if err != nil {
		return err
	}
	if !isCertain && !slices.Contains(r.Include, causeInterrupted) {
		skipped := r.takeAwaited(intent.Claims)
		r.result.countSkippedAsUncertain(causeInterrupted, int64(len(skipped)))
		for _, c := range skipped {
			r.reportSkip(c.dead, SkipInterrupted)
		}
		return nil
	}

	if s.IsComplete() {
		return r.saveHistoryEntries(ctx, r.buildResultEntries(s))
	}
	if !isCertain || s.Topic == nil || !intent.MaySend() {
		return r.revoke(ctx, s)
	}
	if err := r.prepareWantedCopies(ctx, s); err != nil {
		return err
	}

	// Even one copy is worth it: it uses up the sequence number of a request that no revocation can stop any more.
	if wanted := intent.Claims[len(s.Offsets):len(s.Copies)]; len(wanted) > 0 {
		r.takeAwaited(wanted)
		if err := r.ship(ctx, []*shipment{s}); err != nil || intent.IsFinished {
			return err
		}
	}
	return r.revoke(ctx, s)
}

// findArrived finds no copies in a target that was deleted since.
func (r *redriver) findArrived(ctx context.Context, s *shipment) (isCertain bool, err error) {
	topic, err := r.client.Describe(ctx, s.Intent.Target)
	switch {
	case IsTopicMissing(err):
		return true, nil
	case err != nil:
		return false, fmt.Errorf("topic %s: %w", s.Intent.Target, err)
	case codec.UUID(topic.ID).String() != s.Intent.TargetID,
		s.Intent.Partition < 0 || int(s.Intent.Partition) >= len(topic.Leaders):
		return true, nil
	}

	s.Topic = topic
	return r.newSender().FindArrived(ctx, &s.Transfer)
}

// takeAwaited returns the candidates that are no longer awaited.
func (r *redriver) takeAwaited(claims []*history.Claim) (taken []*candidate) {
	for _, claim := range claims {
		if c := r.queue.awaited[claim]; c != nil {
			delete(r.queue.awaited, claim)
			taken = append(taken, c)
		}
	}
	return taken
}

// prepareWantedCopies gives a shipment its unsent copies, up to the first that the run does not want to send there.
func (r *redriver) prepareWantedCopies(ctx context.Context, s *shipment) error {
	checks, err := r.newBatchChecks(ctx)
	if err != nil {
		return err
	}

	s.Copies = make([]copies.Copy, len(s.Offsets))
	for i := len(s.Offsets); i < len(s.Intent.Claims); i++ {
		claim := s.Intent.Claims[i]
		c := r.queue.awaited[claim]
		if c == nil || r.findClosedState(c) != "" || !r.isSameCopy(c, claim) {
			return nil
		}

		isAccepted, err := r.checkTargetOrSkip(ctx, checks, c)
		if !isAccepted && err == nil {
			delete(r.queue.awaited, claim)
		}
		if !isAccepted || c.copy.Record.Partition != s.Intent.Partition || c.editChecksum != claim.Entry.EditChecksum {
			return err
		}
		s.candidates[i] = c
		s.Copies = append(s.Copies, c.copy)
	}
	return nil
}

func (r *redriver) isSameCopy(c *candidate, claim *history.Claim) bool {
	source := &c.dead.source
	return source.Target == claim.Intent.Target && source.Checksum == claim.Entry.Checksum &&
		history.HashID(r.catalog.deadLetterID(c.dead)) == claim.IDHash
}

// revoke stops the other run, since no request can take a sequence number away from it.
func (r *redriver) revoke(ctx context.Context, s *shipment) error {
	if s.Intent.RevokedAt.IsZero() {
		if err := r.saveHistoryEntries(ctx, []history.Entry{s.Intent.Entry(history.Revoked)}); err != nil {
			return err
		}
	}
	r.queue.revoked = append(r.queue.revoked, s)
	return nil
}

func (r *redriver) endRevokedIntent(ctx context.Context, s *shipment) error {
	if err := contexts.Sleep(ctx, time.Until(s.Intent.RevokedAt.Add(revocationWait))); err != nil {
		return err
	}

	if _, err := r.findArrived(ctx, s); err != nil {
		return err
	}
	return r.endIntent(ctx, s)
}

// endIntent takes back the records that have not arrived. It must not do so twice, because a later intent may have them.
func (r *redriver) endIntent(ctx context.Context, s *shipment) error {
	return r.commitIf(ctx, r.buildResultEntries(s), func() bool { return !s.Intent.IsFinished })
}
