package dlq

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
)

// A candidate is a record that may need a dead letter which no request will write. All candidates are in one
// candidateSet, with one entry for each record:
//
//   - last_deliveries.go adds the deliveries that may be the last, and removes them when they are acknowledged.
//   - recheck.go and lapsed.go add the deliveries that have failed.
//   - no_place.go keeps the records whose dead letter neither the topic nor the spool takes.
//   - candidate_review.go decides which candidates get a dead letter.
//   - candidate_file.go saves the candidates for the next start.

// candidateState says what a candidate waits for. Within one delivery, a later state replaces an earlier one.
type candidateState uint8

const (
	// a member holds the record, in a delivery that may be the last
	candidateHeld candidateState = iota
	// The delivery was acknowledged, and needs no dead letter. The entry stays for a moment, because a plugin can learn
	// of an acknowledgement before it learns of the delivery.
	candidateSettled
	// the delivery has failed, and it is not known yet whether it was the last
	candidateFailed
	// the dead letter is being written
	candidateWriting
	// the dead letter waits for a place
	candidateUnplaced
)

// maxCandidateRanges limits a candidateSet.
const maxCandidateRanges = 50_000

// sameDeliverySlack is how far the times of one delivery can differ in a plugin, and after they were saved.
const sameDeliverySlack = 100 * time.Millisecond

// candidate describes offsets of one delivery. The set says which offsets, because others may have left it since. The
// lock of the set guards limitRead. The other fields never change.
type candidate struct {
	archivedRange
	state     candidateState
	dueAt     time.Time       // when the wait of a held, settled or failed candidate ends
	limitRead <-chan struct{} // closed when the delivery limit was read again after the failure; nil: not begun
}

// rangeOf returns some offsets of the candidate.
func (c *candidate) rangeOf(first, last int64) archivedRange {
	part := c.archivedRange
	part.firstLetter.Offset = first
	part.lastOffset = last
	part.candidate = c
	return part
}

// isLaterDeliveryThan compares deliveries by time, because a new leader repeats delivery counts.
func (c *candidate) isLaterDeliveryThan(other *candidate) bool {
	later := c.acquiredAt.Sub(other.acquiredAt)
	if later.Abs() > sameDeliverySlack {
		return later > 0
	}
	return c.firstLetter.DeliveryCount > other.firstLetter.DeliveryCount
}

// replaces reports whether c says more about a record than its entry. Events can come in any order.
func (c *candidate) replaces(entry *candidate) bool {
	switch {
	case entry == nil:
		return true
	case entry.isLaterDeliveryThan(c), entry.state >= candidateWriting && c.state < candidateWriting:
		return false
	case c.isLaterDeliveryThan(entry):
		return true
	case entry.state == candidateUnplaced: // its lock expires meanwhile, but it keeps the reason of its Reject
		return c.candidate == entry
	}
	return c.state >= entry.state
}

// candidateSet has the candidates of a policy.
type candidateSet struct {
	rangeCount    atomic.Int64                              // in all partitions; writers hold mu
	unplacedCount atomic.Int64                              // records, as of the latest review
	holds         atomic.Pointer[map[string]chainhook.Hold] // by group; writers hold mu, and replace the map

	mu         sync.Mutex
	partitions map[sharePartition]*ranges.Map[*candidate]
	copies     map[*recordCopies]struct{} // those that take memory
	isReviewed bool                       // reviewCandidates is running
	hasChanged bool                       // since the latest save
}

func newCandidateSet() *candidateSet {
	return &candidateSet{
		partitions: map[sharePartition]*ranges.Map[*candidate]{},
		copies:     map[*recordCopies]struct{}{},
	}
}

// addCandidate never waits. It returns false if there are too many candidates.
func (p *Policy) addCandidate(c *candidate) bool {
	set := p.candidates
	set.mu.Lock()
	defer set.mu.Unlock()

	set.isReviewed = set.isReviewed || p.tasks.Run(p.reviewCandidates)
	if copies, ok := c.records.(*recordCopies); ok {
		set.copies[copies] = struct{}{}
	}
	if c.lastOffset == math.MaxInt64 { // no log has this offset, and ranges count beyond their end
		return false
	}

	partition := c.sharePartition()
	entries := set.partitions[partition]
	if entries == nil {
		entries = new(ranges.Map[*candidate])
		set.partitions[partition] = entries
	}

	addedAll := true
	for entry := range entries.Within(c.firstLetter.Offset, c.lastOffset) {
		if entry.Value == nil && set.rangeCount.Load() >= maxCandidateRanges {
			addedAll = false
		} else if c.replaces(entry.Value) {
			set.setLocked(entries, entry.First, entry.Last, c.withCopiesOf(entry.Value))
		}
	}
	return addedAll
}

// withCopiesOf keeps the payloads of an entry that c replaces, because the proxy may have forgotten them since.
func (c *candidate) withCopiesOf(entry *candidate) *candidate {
	if entry == nil || !entry.hasCopies() || c.hasCopies() || c.state != candidateFailed {
		return c
	}
	merged := *c
	merged.records = entry.records
	return &merged
}

func (s *candidateSet) setLocked(entries *ranges.Map[*candidate], first, last int64, c *candidate) {
	s.rangeCount.Add(int64(entries.Set(first, last, c)))
	s.hasChanged = true
}

// remove removes the matching candidates in a range of offsets.
func (s *candidateSet) remove(partition sharePartition, first, last int64, matches func(*candidate) bool) {
	if s.rangeCount.Load() == 0 || last == math.MaxInt64 {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	entries := s.partitions[partition]
	if entries == nil {
		return
	}
	for entry := range entries.Within(first, last) {
		if entry.Value != nil && matches(entry.Value) {
			s.setLocked(entries, entry.First, entry.Last, nil)
		}
	}
}

// lookup returns the entries of a range of offsets, and the gaps between them.
func (s *candidateSet) lookup(partition sharePartition, first, last int64) []ranges.Run[*candidate] {
	s.mu.Lock()
	defer s.mu.Unlock()

	entries := s.partitions[partition]
	if entries == nil || last == math.MaxInt64 {
		return []ranges.Run[*candidate]{{First: first, Last: last}}
	}
	return slices.Collect(entries.Within(first, last))
}

// list returns the ranges of the matching candidates.
func (s *candidateSet) list(matches func(*candidate) bool) (found []archivedRange) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, entries := range s.partitions {
		for entry := range entries.All() {
			if matches(entry.Value) {
				found = append(found, entry.Value.rangeOf(entry.First, entry.Last))
			}
		}
	}
	return found
}

// hasAny reports whether any candidate is in a state.
func (s *candidateSet) hasAny(state candidateState) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, entries := range s.partitions {
		for entry := range entries.All() {
			if entry.Value.state == state {
				return true
			}
		}
	}
	return false
}
