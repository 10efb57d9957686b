package redrive

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// This file judges the dead letters of a LetterIndex, and counts each record once, as a Summary does.

// ChartSteps is the length of Cause.Arrivals.
const ChartSteps = 24

// maxViewAge keeps the charts moving while nothing arrives.
const maxViewAge = time.Minute

// sortedLetter is the number of a dead letter with what it is sorted by.
type sortedLetter struct {
	key    int64
	number uint32
}

func sortLetters(letters []sortedLetter) {
	slices.SortFunc(letters, func(a, b sortedLetter) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		return cmp.Compare(a.number, b.number)
	})
}

// viewBuilder is the state of one call of buildView.
type viewBuilder struct {
	*LetterView
	index *LetterIndex
	dueMs map[uint32]int64 // of the dead letters that have a round, and are not closed
	// roundLetters has, by the index of a chosen dead letter, the one of its record that names the job.
	roundLetters map[uint32]uint32
}

func (x *LetterIndex) buildView(now time.Time) LetterView {
	view := LetterView{
		Seen:       x.letters.count,
		validUntil: now.Add(maxViewAge),
		letters:    x.letters,
		numbers:    slices.Clone(x.numbers),
		places:     slices.Clone(x.follower.places),
		urgencies:  make([]urgency8, x.letters.count),
	}
	b := viewBuilder{LetterView: &view, index: x, dueMs: map[uint32]int64{}, roundLetters: map[uint32]uint32{}}

	// Only the judging needs the catalog, and only this goroutine changes the other fields.
	x.endTurn()
	defer x.awaitTurn()
	all := b.sortByRecord()
	b.judgeAll(all)

	listed := b.dropEarlierRounds(b.chooseOneLetterPerRecord(all))
	for i := range listed {
		listed[i].key = b.letters.at(listed[i].number).failedAtMs
	}
	sortLetters(listed)
	view.listed = make([]uint32, 0, len(listed))
	for _, l := range slices.Backward(listed) {
		view.listed = append(view.listed, l.number)
	}

	b.countCauses(now)
	return view
}

// sortByRecord returns all dead letters, with their siblingHash as the key.
func (b *viewBuilder) sortByRecord() []sortedLetter {
	count := 0
	for _, numbers := range b.numbers {
		count += len(numbers)
	}

	all := make([]sortedLetter, 0, count)
	for _, numbers := range b.numbers {
		for _, number := range numbers {
			all = append(all, sortedLetter{key: int64(b.letters.at(number).siblingHash()), number: number})
		}
	}
	sortLetters(all)
	return all
}

// eachSiblings yields the dead letters that have one key.
func eachSiblings(all []sortedLetter) iter.Seq[[]sortedLetter] {
	return func(yield func([]sortedLetter) bool) {
		for first, end := 0, 0; first < len(all); first = end {
			for end < len(all) && all[end].key == all[first].key {
				end++
			}
			if !yield(all[first:end]) {
				return
			}
		}
	}
}

func (b *viewBuilder) judgeAll(all []sortedLetter) {
	b.index.awaitTurn()
	defer b.index.endTurn()

	c := &b.index.inspector.catalog
	judged := 0
	for siblings := range eachSiblings(all) {
		b.learnLastFailures(c, siblings)
		for _, l := range siblings {
			entry := b.letters.at(l.number)
			dead := c.judge(entry.failure)
			b.urgencies[l.number] = urgency8(c.urgencyOf(&dead))
			if len(dead.replayedTo) > 0 && b.hasLetterOfCopy(all, &dead) {
				b.failedAgain.add(l.number)
			}
			if dead.isClosed() && entry.isInScheduledTopic {
				c.schedule.forget(&dead)
			} else if !dead.isClosed() && dead.round != (round{}) {
				b.dueMs[l.number] = dead.round.dueMs
			}
		}
		c.limits.lastFailures = nil

		judged++
		if judged%chunkLetters == 0 { // waiting requests go first
			b.index.endTurn()
			b.index.awaitTurn()
		}
	}
}

func (b *viewBuilder) hasLetterOfCopy(all []sortedLetter, dead *deadLetter) bool {
	return slices.ContainsFunc(b.index.inspector.findCopies(dead), func(c Copy) bool {
		key := int64(hashSiblings(dead.Group, c.Topic, c.Partition, c.Offset))
		_, found := slices.BinarySearchFunc(all, key, func(l sortedLetter, key int64) int { return cmp.Compare(l.key, key) })
		return found
	})
}

// learnLastFailures tells the catalog the deliveries of one record, since those of all would take much memory. The
// caller must set deliveryLimits.lastFailures to nil again.
func (v *LetterView) learnLastFailures(c *catalog, siblings []sortedLetter) {
	if len(siblings) < 2 {
		return
	}

	c.limits.lastFailures = map[uint64]failedDelivery{}
	for _, l := range siblings {
		if dead := c.judge(v.letters.at(l.number).failure); dead.DeliveryCount >= policy.MinDeliveryLimit && !dead.isClosed() {
			c.limits.addFailure(&dead)
		}
	}
}

// urgencyOf is Letter.urgency for a dead letter that is judged, but not described.
func (c *catalog) urgencyOf(dead *deadLetter) urgency {
	l := Letter{
		State:             dead.state(),
		AcceptedLate:      dead.acceptedLate,
		BeforeOldPosition: dead.isBeforeOldPosition,
		isLimitKnown:      dead.LimitUnknown && c.limits.limitOf(dead.Group) > 0,
	}
	return l.urgency()
}

// chooseOneLetterPerRecord reuses the memory of its argument.
func (b *viewBuilder) chooseOneLetterPerRecord(all []sortedLetter) []sortedLetter {
	chosen := all[:0]
	records := newRecordIndex()
	for siblings := range eachSiblings(all) {
		if len(siblings) == 1 {
			chosen = append(chosen, siblings[0])
			continue
		}

		// One position can have several records: see recordIndex.
		clear(records.states)
		for _, l := range siblings {
			source := b.letters.at(l.number).sourceEntry()
			source.Target = ""
			key, state, found := records.lookupState(&source)
			if !found {
				state.value = uint32(len(chosen))
				chosen = append(chosen, l)
			} else if b.compareAsWitnesses(l.number, chosen[state.value].number) > 0 {
				chosen[state.value] = l
			}
			records.states[key] = state
			if b.letters.at(l.number).job != 0 {
				b.roundLetters[state.value] = l.number
			}
		}
		if len(records.states) > chunkLetters { // clear would stay slow
			records = newRecordIndex()
		}
	}
	return chosen
}

// compareAsWitnesses prefers the more urgent of two dead letters of a record, and then the one that says more.
func (b *viewBuilder) compareAsWitnesses(one, other uint32) int {
	rank := func(entry *indexEntry) int {
		if entry.isPresumed {
			return 2 * int(entry.payloadRank)
		}
		return 2*int(entry.payloadRank) + 1
	}
	return cmp.Or(
		cmp.Compare(b.urgencies[one], b.urgencies[other]),
		cmp.Compare(rank(b.letters.at(one)), rank(b.letters.at(other))),
	)
}

// dropEarlierRounds leaves out a replayed round if its job has a later one.
func (b *viewBuilder) dropEarlierRounds(letters []sortedLetter) []sortedLetter {
	lastRounds := map[uint64]uint16{}
	for _, numbers := range b.numbers {
		for _, number := range numbers {
			if entry := b.letters.at(number); entry.job != 0 && entry.rounds > 0 {
				lastRounds[entry.job] = max(lastRounds[entry.job], entry.rounds)
			}
		}
	}
	if len(lastRounds) == 0 {
		return letters
	}

	kept := letters[:0]
	for i, l := range letters {
		entry := b.letters.at(l.number)
		if sibling, hasSibling := b.roundLetters[uint32(i)]; hasSibling {
			entry = b.letters.at(sibling)
		}
		if b.urgencyAt(l.number) != urgencyReplayed || entry.rounds >= lastRounds[entry.job] {
			kept = append(kept, l)
		}
	}
	return kept
}

func (b *viewBuilder) countCauses(now time.Time) {
	b.chooseChartPeriod(now)
	keys := b.index.causes.causes
	b.Causes = make([]Cause, len(keys))
	records := make([][urgencyCount]int, len(keys))
	for _, number := range b.listed {
		entry := b.letters.at(number)
		cause := &b.Causes[entry.cause]
		state := b.urgencyAt(number)
		records[entry.cause][state]++

		failedAt := timeFromHistory(entry.failedAtMs)
		if step := failedAt.Sub(b.ChartStart) / b.ChartStep; !failedAt.Before(b.ChartStart) {
			cause.Arrivals[min(step, ChartSteps-1)]++
		}
		if state == urgencyScheduled {
			due := time.UnixMilli(b.dueMs[number]).UTC()
			cause.NextDue = earlier(cause.NextDue, due)
			b.validUntil = earlier(b.validUntil, due.Add(maxOverdue))
		}
		if !state.isClosed() && !failedAt.IsZero() {
			cause.Oldest = failedAt // the last in the list is the oldest
		}
	}

	for number, key := range keys {
		cause := &b.Causes[number]
		cause.ID = key.id()
		cause.Group = key.group
		cause.Topic = key.topic
		cause.Reason = key.reason
		cause.Template = key.template
		cause.Mixed = key.isMixed
		cause.Records = newRecordCounts(records[number])
		b.Records.Add(cause.Records)
	}
}

// id is the same in every process, so that an address outlasts a restart.
func (k causeKey) id() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %t", k.group, k.topic, k.reason, k.template, k.isMixed))
	return hex.EncodeToString(sum[:8])
}

// chooseChartPeriod takes the shortest period that has all dead letters that are not closed.
func (b *viewBuilder) chooseChartPeriod(now time.Time) {
	oldest := now
	for _, number := range slices.Backward(b.listed) {
		if !b.urgencyAt(number).isClosed() {
			oldest = time.UnixMilli(b.letters.at(number).failedAtMs)
			break
		}
	}

	const day = 24 * time.Hour
	for _, step := range []time.Duration{time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 6 * time.Hour, day, 7 * day} {
		b.ChartStep = step
		b.ChartStart = now.UTC().Truncate(step).Add(-(ChartSteps - 1) * step)
		if !oldest.Before(b.ChartStart) {
			return
		}
	}
}
