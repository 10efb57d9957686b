package redrive

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"math/bits"
	"slices"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file replays or discards the dead letters that somebody has chosen in a LetterView.

// Selection has some dead letters of a view. It finds them again after a purge has moved them, and never covers others.
type Selection struct {
	view    *LetterView
	numbers []uint32
}

// Select returns the dead letters that a query chooses.
func (v *LetterView) Select(q LetterQuery) Selection {
	s := Selection{view: v}
	for number := range v.inCause(q) {
		if v.urgencyAt(number).isIn(q.State) && (q.Hits == nil || q.Hits.found.has(number)) {
			s.numbers = append(s.numbers, number)
		}
	}
	return s
}

// SelectPlaces returns ErrLetterGone unless each place has a dead letter.
func (v *LetterView) SelectPlaces(places []letter.Place) (Selection, error) {
	s := Selection{view: v}
	for _, place := range places {
		l, found := v.Find(place)
		if !found {
			return Selection{}, ErrLetterGone
		}
		s.numbers = append(s.numbers, l.number)
	}

	slices.Sort(s.numbers)
	s.numbers = slices.Compact(s.numbers)
	return s, nil
}

// Records counts the dead letters by their state in the view.
func (s Selection) Records() RecordCounts {
	var records [urgencyCount]int
	for _, number := range s.numbers {
		records[s.view.urgencyAt(number)]++
	}
	return newRecordCounts(records)
}

// NotClosed returns the part that a discard takes.
func (s Selection) NotClosed() Selection {
	return s.where(func(u urgency) bool { return !u.isClosed() })
}

// PlainlyOpen returns the part that a replay takes without Options.Include.
func (s Selection) PlainlyOpen() Selection {
	return s.where(func(u urgency) bool { return u == urgencyOpen })
}

func (s Selection) where(keeps func(urgency) bool) Selection {
	s.numbers = slices.DeleteFunc(slices.Clone(s.numbers), func(number uint32) bool { return !keeps(s.view.urgencyAt(number)) })
	return s
}

// FailureCounter returns a function that counts the dead letters whose copy has failed in a later view. Unlike the
// selection, it keeps no view in memory.
func (s Selection) FailureCounter() func(*LetterView) int {
	selected := s.asSet()
	return func(later *LetterView) (count int) {
		for i := range min(len(selected), len(later.failedAgain)) {
			count += bits.OnesCount64(selected[i] & later.failedAgain[i])
		}
		return count
	}
}

func (s Selection) asSet() (set letterSet) {
	for _, number := range s.numbers {
		set.add(number)
	}
	return set
}

// LeftOut returns the dead letters that are not in the result of NotClosed or PlainlyOpen.
func (s Selection) LeftOut(taken Selection) (skips []Skip) {
	isTaken := taken.asSet()
	for _, number := range s.numbers {
		if isTaken.has(number) {
			continue
		}
		state := s.view.urgencyAt(number)
		cause := SkipCause(state.state())
		if state.isClosed() {
			cause = SkipClosed
		} else if state == urgencyAcceptedLate {
			cause = SkipAcceptedLate
		}
		skips = s.addToSkips(skips, cause, number)
	}
	return skips
}

func (s Selection) addToSkips(skips []Skip, cause SkipCause, number uint32) []Skip {
	at := slices.IndexFunc(skips, func(skip Skip) bool { return skip.Cause == cause })
	if at < 0 {
		at = len(skips)
		skips = append(skips, Skip{Cause: cause})
	}

	skips[at].Count++
	if len(skips[at].Letters) < maxSkipExamples {
		skips[at].Letters = append(skips[at].Letters, s.view.describe(number).Place)
	}
	return skips
}

// identity tells a failure from every other, also from a later one of its record.
func (f *failure) identity() uint64 {
	origin := f.origin.Value()
	origin.target = "" // it depends on the reader
	return maphash.Comparable(idSeed, struct {
		failureOrigin
		offset, failedAtMs int64
		checksum           uint32
	}{origin, f.offset, f.failedAtMs, f.checksum})
}

// recordSet has source records by hashDiscard without a group, sorted. nil stands for all records.
type recordSet []discardHash

func (s recordSet) mayHave(source *history.Entry) bool {
	if s == nil {
		return true
	}
	_, found := slices.BinarySearch(s, hashDiscard(source, ""))
	return found
}

func (s Selection) recordAt(number uint32) discardHash {
	return hashDiscard(new(s.view.letters.at(number).sourceEntry()), "")
}

// selectionPart is what one run covers.
type selectionPart struct{ dlqTopic, reread string }

// split returns a filter for each part. rereadTopics has the source topics that a run may read.
func (s Selection) split(rereadTopics []string) (parts []selectionPart, filters map[selectionPart]Filter) {
	identities := map[selectionPart][]uint64{}
	for _, number := range s.numbers {
		failure := &s.view.letters.at(number).failure
		origin := failure.origin.Value()
		part := selectionPart{dlqTopic: origin.dlqTopic}
		if slices.Contains(rereadTopics, origin.topic) {
			part.reread = origin.topic
		}
		identities[part] = append(identities[part], failure.identity())
	}

	filters = map[selectionPart]Filter{}
	for part, sorted := range identities {
		slices.Sort(sorted)
		filters[part] = Filter{}.with(func(dead *deadLetter) bool {
			_, found := slices.BinarySearch(sorted, new(dead.failure()).identity())
			return found
		})
	}
	return slices.SortedFunc(maps.Keys(filters), func(a, b selectionPart) int {
		return cmp.Or(cmp.Compare(a.dlqTopic, b.dlqTopic), cmp.Compare(a.reread, b.reread))
	}), filters
}

// ReplayOutcome says what Selection.Replay has done with its dead letters, or would do.
type ReplayOutcome struct {
	Replayed int
	Skips    []Skip
	// Left counts the others. If there was no error, somebody else has closed them, or their state has changed.
	Left int
	// Results has the result of each run. One record counts once there, even if it has failed in several groups.
	Results []Result
}

// HasHiddenGroups reports whether groups that cannot be seen may receive a replayed record.
func (o *ReplayOutcome) HasHiddenGroups() bool {
	return slices.ContainsFunc(o.Results, func(result Result) bool { return result.hasHiddenGroups })
}

// Skip has the dead letters that were skipped for one cause.
type Skip struct {
	Cause   SkipCause
	Count   int
	Letters []letter.Place // the first maxSkipExamples
}

const maxSkipExamples = 100

// skipNone marks a record that was replayed.
const skipNone SkipCause = ""

// Replay calls Run for each dead-letter topic. It sets Topic, Filter and Reread of the options, and gives Progress the
// numbers of all runs. rereadTopics has the values that Reread may get.
func (s Selection) Replay(ctx context.Context, o Options, rereadTopics []string) (outcome ReplayOutcome, err error) {
	// A record is replayed by its fullest dead letter, which may be that of another group.
	causes := []SkipCause{skipNone}
	causeByRecord := map[discardHash]uint8{}
	o.onReplay = func(dead *deadLetter) { causeByRecord[hashDiscard(&dead.source, "")] = 0 }
	o.onSkip = func(dead *deadLetter, cause SkipCause) {
		if !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
		if known, isKnown := causeByRecord[hashDiscard(&dead.source, "")]; !isKnown || known != 0 {
			causeByRecord[hashDiscard(&dead.source, "")] = uint8(slices.Index(causes, cause))
		}
	}

	for _, number := range s.numbers {
		o.onlyRecords = append(o.onlyRecords, s.recordAt(number))
	}
	slices.Sort(o.onlyRecords)

	var replayedBefore int64
	if progress := o.Progress; progress != nil {
		o.Progress = func(done, _ int64) { progress(replayedBefore+done, int64(len(s.numbers))) }
	}

	parts, filters := s.split(rereadTopics)
	for _, part := range parts {
		o.Topic = part.dlqTopic
		o.Reread = part.reread
		o.Filter = filters[part]
		var result Result
		result, err = Run(ctx, o)
		outcome.Results = append(outcome.Results, result)
		replayedBefore += result.Redriven
		if err != nil {
			break
		}
	}

	for _, number := range s.numbers {
		switch cause, isKnown := causeByRecord[s.recordAt(number)]; {
		case !isKnown:
			outcome.Left++
		case causes[cause] == skipNone:
			outcome.Replayed++
		default:
			outcome.Skips = s.addToSkips(outcome.Skips, causes[cause], number)
		}
	}
	return outcome, err
}

// Discard calls Discard for each dead-letter topic, and returns the sum. It sets Topic and Filter of the options.
func (s Selection) Discard(ctx context.Context, o DiscardOptions) (sum DiscardResult, err error) {
	parts, filters := s.split(nil)
	for _, part := range parts {
		o.Topic = part.dlqTopic
		o.Filter = filters[part]
		result, err := Discard(ctx, o)
		sum.Discarded += result.Discarded
		sum.TooLate += result.TooLate
		sum.RunningRounds += result.RunningRounds
		sum.UnendedRounds += result.UnendedRounds
		if err != nil {
			return sum, err
		}
	}
	return sum, nil
}
