package redrive

import (
	"iter"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// This file decides which records a purge deletes.

// purgeOutcome says what becomes of a record, and why.
type purgeOutcome uint8

const (
	deleteLetter    purgeOutcome = iota
	deleteDuplicate              // a later copy of it stays
	deleteNote

	keepNotClosed
	keepFiltered
	keepOnlyPayload
	keepHigherCount
	keepOtherRecord
	keepNote
	keepRecentNote
)

func (o purgeOutcome) isKept() bool { return o >= keepNotClosed }

// noteGracePeriod is how long a note stays although no dead letter needs it. Its dead letter may be on its way: from a
// spool, or from another purge that is moving it.
const noteGracePeriod = time.Hour

func (p *purger) decideOutcomes() {
	for _, record := range p.allRecords() {
		switch {
		case record.kind == kindOther:
			record.outcome = keepOtherRecord
		case record.kind == kindLetter && record.outcome == deleteLetter: // a second plan only keeps more
			record.outcome = p.chooseOutcome(record, new(p.catalog.judge(record.failure)))
		}
	}

	p.keepOnlyPayloads()
	p.keepHigherCounts()
	p.keepNotes() // last, because the closed dead letters that stay need their notes too

	for _, partition := range p.partitions {
		partition.markDuplicates()
		hasDeletions := slices.ContainsFunc(partition.records, func(record purgeRecord) bool {
			return record.outcome == deleteLetter || record.outcome == deleteDuplicate
		})
		partition.isPurged = hasDeletions || (p.Rewrite && partition.start > 0)
	}
}

// chooseOutcome looks at a dead letter alone.
func (p *purger) chooseOutcome(record *purgeRecord, dead *deadLetter) purgeOutcome {
	switch {
	case !dead.isClosed():
		return keepNotClosed
	case !record.matches || !p.onState.matchesDeadLetter(dead, p.now):
		return keepFiltered
	}
	return deleteLetter
}

// notClosedLetters yields the open and unconfirmed dead letters, also those behind the cuts.
func (p *purger) notClosedLetters() iter.Seq2[*purgeRecord, *deadLetter] {
	return func(yield func(*purgeRecord, *deadLetter) bool) {
		for _, record := range p.allRecords() {
			if record.outcome == keepNotClosed && !yield(record, new(p.catalog.judge(record.failure))) {
				return
			}
		}
		for i := range p.later {
			if dead := p.catalog.judge(p.later[i].failure); !dead.isClosed() && !yield(&p.later[i], &dead) {
				return
			}
		}
	}
}

// keepOnlyPayloads keeps the fullest dead letter of each record that is not closed. A redrive takes the payload from
// that one, whatever its group.
func (p *purger) keepOnlyPayloads() {
	incomplete := newRecordIndex()
	for record, dead := range p.notClosedLetters() {
		if record.payloadRank < rankComplete {
			incomplete.add(&dead.source)
		}
	}
	if len(incomplete.states) == 0 {
		return
	}

	fullest := map[indexKey]*purgeRecord{}
	for _, record := range p.allRecords() {
		if record.kind != kindLetter || record.payloadRank == 0 || record.outcome == deleteDuplicate {
			continue
		}
		dead := p.catalog.judge(record.failure)
		key, _, isNeeded := incomplete.lookupState(&dead.source)
		if !isNeeded {
			continue
		}

		best := fullest[key]
		if best == nil || record.payloadRank > best.payloadRank ||
			(record.payloadRank == best.payloadRank && record.outcome.isKept()) {
			fullest[key] = record
		}
	}

	for _, record := range fullest {
		if record.outcome == deleteLetter {
			record.outcome = keepOnlyPayload
		}
	}
}

// keepHigherCounts keeps one dead letter with a higher delivery count for each that only such a count makes unconfirmed.
// It does so even if this user can read the group's limit, because the next one, or the web UI, may not.
func (p *purger) keepHigherCounts() {
	known := &p.catalog.limits
	if len(known.highCounts) == 0 {
		return
	}

	kept := newDeliveryLimits(nil)
	candidates := map[countWindow]map[int16]*countSpan{}
	for _, record := range p.allRecords() {
		if record.kind == kindOther || record.failure.deliveryCount <= policy.DefaultDeliveryLimit {
			continue
		}
		switch dead := p.catalog.judge(record.failure); {
		case record.kind == kindNote:
		case record.outcome.isKept():
			kept.addLetter(&dead, false)
		case record.outcome == deleteLetter:
			addCountCandidate(candidates, record, &dead)
		}
	}

	for _, dead := range p.notClosedLetters() {
		last := known.lastFailure(dead)
		if !dead.LimitUnknown || last.count < policy.DefaultDeliveryLimit || kept.hasHigherCount(dead, last) {
			continue
		}
		if record := findHigherCount(candidates, dead, last); record != nil {
			record.outcome = keepHigherCount
			kept.addLetter(new(p.catalog.judge(record.failure)), false)
		}
	}
}

// countSpan has the first and last dead letter of a countWindow with one delivery count. If any dead letter of the window
// is within higherCountWindow of a failure, one of these two is.
type countSpan struct{ first, last *purgeRecord }

func newCountWindow(dead *deadLetter, atMs int64) countWindow {
	return countWindow{dlqTopic: dead.dlqTopic, group: dead.Group, number: atMs / higherCountWindow.Milliseconds()}
}

func addCountCandidate(candidates map[countWindow]map[int16]*countSpan, record *purgeRecord, dead *deadLetter) {
	atMs := record.failure.failedAtMs
	window := newCountWindow(dead, atMs)
	if candidates[window] == nil {
		candidates[window] = map[int16]*countSpan{}
	}

	switch span := candidates[window][dead.DeliveryCount]; {
	case span == nil:
		candidates[window][dead.DeliveryCount] = &countSpan{first: record, last: record}
	case atMs < span.first.failure.failedAtMs:
		span.first = record
	case atMs > span.last.failure.failedAtMs:
		span.last = record
	}
}

// findHigherCount returns the candidate with the highest count, which serves the most dead letters, or nil.
func findHigherCount(
	candidates map[countWindow]map[int16]*countSpan,
	dead *deadLetter,
	failed failedDelivery,
) (found *purgeRecord) {
	windowMs := higherCountWindow.Milliseconds()
	highest := failed.count
	for _, atMs := range []int64{failed.atMs, failed.atMs - windowMs, failed.atMs + windowMs} {
		for count, span := range candidates[newCountWindow(dead, atMs)] {
			for _, record := range []*purgeRecord{span.first, span.last} {
				if distance := record.failure.failedAtMs - failed.atMs; count > highest && max(distance, -distance) <= windowMs {
					found, highest = record, count
				}
			}
		}
	}
	return found
}

// keepNotes keeps the notes of the dead letters that stay. A note also stays if its dead letter is in another partition,
// because a purge can be killed between two cuts.
func (p *purger) keepNotes() {
	type noteUse struct {
		partition *purgePartition
		isSpread  bool // the record has notes in several partitions
	}
	hashOf := func(record *purgeRecord) uint64 { return new(p.catalog.judge(record.failure)).recordHash() }

	uses := map[uint64]noteUse{}
	for partition, record := range p.allRecords() {
		if record.kind == kindNote {
			use, isKnown := uses[hashOf(record)]
			isSpread := use.isSpread || (isKnown && use.partition != partition)
			uses[hashOf(record)] = noteUse{partition: partition, isSpread: isSpread}
		}
	}
	if len(uses) == 0 {
		return
	}

	isNeeded := map[uint64]bool{}
	for partition, record := range p.allRecords() {
		if record.kind != kindLetter {
			continue
		}
		hash := hashOf(record)
		if use, hasNote := uses[hash]; hasNote && (record.outcome.isKept() || use.isSpread || use.partition != partition) {
			isNeeded[hash] = true
		}
	}
	for i := range p.later {
		isNeeded[hashOf(&p.later[i])] = true
	}

	for _, record := range p.allRecords() {
		switch {
		case record.kind != kindNote:
		case isNeeded[hashOf(record)]:
			record.outcome = keepNote
		case p.now.Sub(record.lastWrittenAt()) < noteGracePeriod:
			record.outcome = keepRecentNote
		default:
			record.outcome = deleteNote
		}
	}
}

// lastWrittenAt allows for a policy that gives its records the timestamps of the failed ones.
func (r *purgeRecord) lastWrittenAt() time.Time {
	return time.UnixMilli(max(r.writtenAtMs, r.failure.failedAtMs))
}

// markDuplicates keeps only the last of equal dead letters, so that purges that are killed or overlap do not multiply
// them. Other records may be equal and yet mean different things.
func (partition *purgePartition) markDuplicates() {
	hasLaterCopy := map[recordIdentity]bool{}
	for i := range slices.Backward(partition.records) {
		switch record := &partition.records[i]; {
		case record.kind == kindOther || !record.outcome.isKept():
		case !hasLaterCopy[record.recordIdentity]:
			hasLaterCopy[record.recordIdentity] = true
		case record.kind == kindNote:
			record.outcome = deleteNote
		default:
			record.outcome = deleteDuplicate
		}
	}
}
