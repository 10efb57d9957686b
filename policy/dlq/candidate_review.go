package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

const (
	minReviewInterval = 50 * time.Millisecond
	// idleFactor keeps the work on many candidates to a tenth of the time.
	idleFactor = 10
	// minRecheckInterval is the shortest time between two reads of a group's settings for failed deliveries.
	minRecheckInterval = 500 * time.Millisecond
	// higherCountWait is how long a failed delivery waits for proof that an unknown limit is higher. It outlasts an
	// application's backoff, a slow batch, and the restart of a consumer.
	higherCountWait = time.Minute
)

// review is one pass over all candidates.
type review struct {
	policy     *Policy
	now        time.Time
	limitReads map[string]<-chan struct{} // begun in this pass, by group; nil: the last ones are too recent

	archived     []archivedRange // they need their dead letters now
	withoutCopy  []archivedRange // they wait for longer than the proxy keeps their records
	usedCopies   map[*recordCopies]bool
	owingGroups  map[string]bool // groups whose dead letters are being written, or wait for a place
	unplacedSize int64
}

// reviewCandidates runs while there are candidates.
func (p *Policy) reviewCandidates() {
	var recheckedAt, retriedAt time.Time
	for {
		startedAt := time.Now()
		r := review{policy: p, now: p.deps.Now(), usedCopies: map[*recordCopies]bool{}, owingGroups: map[string]bool{}}
		if time.Since(recheckedAt) >= minRecheckInterval {
			r.limitReads = map[string]<-chan struct{}{}
		}

		remain := r.reviewAll()
		if len(r.limitReads) > 0 {
			recheckedAt = startedAt
		}
		for _, archived := range r.archived {
			p.startWriting(archived)
		}
		for _, waiting := range r.withoutCopy {
			p.copyRecordsOfCandidate(waiting)
		}
		if r.unplacedSize > 0 && time.Since(retriedAt) >= unplacedRetryInterval && !p.retries.isBusy() {
			retriedAt = startedAt
			p.retries.tryAdd(struct{}{})
		}
		p.saveCandidatesSoon()

		if !remain || !p.tasks.Sleep(max(minReviewInterval, idleFactor*time.Since(startedAt))) {
			return
		}
	}
}

// reviewAll reports whether any candidates remain.
func (r *review) reviewAll() (remain bool) {
	set := r.policy.candidates
	set.mu.Lock()
	defer set.mu.Unlock()

	for partition, entries := range set.partitions {
		group := r.policy.groups.Peek(partition.group)
		for _, entry := range slices.Collect(entries.All()) {
			next := r.nextState(entry.Value, &group)
			if next != entry.Value {
				set.setLocked(entries, entry.First, entry.Last, next)
			}
			if next != nil {
				r.collect(next, entry.First, entry.Last, next != entry.Value, &group)
			}
		}
		if entries.Len() == 0 {
			delete(set.partitions, partition)
		}
	}

	set.unplacedCount.Store(r.unplacedSize)
	r.policy.freeCopiesLocked(r.usedCopies)
	r.policy.endHoldsLocked(r.owingGroups)
	set.isReviewed = len(set.partitions) > 0
	return set.isReviewed
}

// nextState returns c if it goes on waiting, nil if it needs no dead letter, or a candidate to write now.
func (r *review) nextState(c *candidate, group *groups.Settings) *candidate {
	isDue := !r.now.Before(c.dueAt)
	switch {
	case c.state >= candidateWriting:
		return c
	case c.state == candidateFailed && r.awaitsLimitRead(c, group):
		return c
	case !group.MayBeLast(c.firstLetter.DeliveryCount), c.state != candidateFailed && isDue:
		return nil
	case c.state != candidateFailed:
		return c
	}

	// At a shutdown, no higher count can follow. A needless dead letter is better than a missing one.
	if int(c.firstLetter.DeliveryCount) < group.Limit && !isDue && !r.policy.sourceUrgency.SkipsBackoff() {
		return c
	}

	writing := &candidate{archivedRange: c.archivedRange, state: candidateWriting}
	writing.markIfLimitUnknown(group)
	return writing
}

// awaitsLimitRead reports whether the group's limit has not been read since the candidate has failed. A limit can be
// lowered at any time, and the broker applies it at once. Reading it before each Release would slow all retries.
func (r *review) awaitsLimitRead(c *candidate, group *groups.Settings) bool {
	if !group.Readable {
		return false
	}
	if c.limitRead == nil && r.limitReads != nil {
		if r.limitReads[group.Name] == nil {
			r.limitReads[group.Name] = r.policy.groups.Refresh(group.Name)
		}
		c.limitRead = r.limitReads[group.Name]
	}

	select {
	case <-c.limitRead:
		*group = r.policy.groups.Peek(group.Name) // the read may have ended during this pass
		return false
	default:
		return true
	}
}

// collect notes what a remaining candidate needs.
func (r *review) collect(c *candidate, first, last int64, isNewState bool, group *groups.Settings) {
	if copies, ok := c.records.(*recordCopies); ok {
		r.usedCopies[copies] = true
	}
	if c.state >= candidateWriting {
		r.owingGroups[group.Name] = true
	}

	switch {
	case isNewState:
		r.archived = append(r.archived, c.rangeOf(first, last))
	case c.state == candidateUnplaced:
		r.unplacedSize += last - first + 1
	case c.records != nil && !c.hasCopies() && c.state == candidateFailed &&
		group.AwaitsHigherCount(c.firstLetter.DeliveryCount):
		r.withoutCopy = append(r.withoutCopy, c.rangeOf(first, last))
	}
}
