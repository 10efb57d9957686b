package redrive

import (
	"iter"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// LetterView is what a LetterIndex has known at one time. It lists one dead letter for each record of a group, and for
// each job with rounds. It never changes, and is safe for concurrent use.
type LetterView struct {
	ReadAt time.Time // it has all that was written before
	// Seen stands for the dead letters that were read so far. See LetterQuery.Seen.
	Seen           uint32
	Topics, Denied []string // as in OpenCounts

	Records    RecordCounts
	Causes     []Cause // in no order; some may have no records any more
	ChartStart time.Time
	ChartStep  time.Duration

	validUntil  time.Time // then time alone changes it
	letters     letterLog
	places      []dlqPartition
	numbers     [][]uint32 // as in LetterIndex
	urgencies   []urgency8 // by the number of a dead letter
	listed      []uint32   // the newest first
	failedAgain letterSet  // those that are replayed, and whose copy has a dead letter
}

// urgency8 is an urgency in one byte.
type urgency8 uint8

func (v *LetterView) urgencyAt(number uint32) urgency { return urgency(v.urgencies[number]) }

// Cause has the records of a group and a topic that have failed for one kind of reason.
type Cause struct {
	ID                             string
	Group, Topic, Reason, Template string // as in Row
	Mixed                          bool   // as in Row
	Records                        RecordCounts
	Oldest                         time.Time // of those that are not closed
	NextDue                        time.Time
	Arrivals                       [ChartSteps]int // from LetterView.ChartStart on
}

// StateClosed in a LetterQuery stands for replayed, discarded and accepted.
const StateClosed = "closed"

// LetterQuery chooses among the listed dead letters. The zero value chooses all.
type LetterQuery struct {
	Cause string      // a Cause.ID
	State string      // open, unconfirmed, scheduled or StateClosed
	Hits  *SearchHits // may be nil
	// Seen, unless it is nil, leaves out the dead letters that were read after the view with that LetterView.Seen.
	Seen *uint32
}

// ListedLetter is what a LetterView knows about a dead letter without its record.
type ListedLetter struct {
	Place        letter.Place // in its dead-letter topic
	Group, Topic string       // Topic is that of its job
	Reason       string
	Template     string
	Time         time.Time
	State        string
	AcceptedLate bool
	FailedAgain  bool // it is replayed, and its copy has a dead letter
	Rounds       int
	HasPayload   bool

	number uint32
}

// Number is different for each dead letter of a LetterIndex, even if a recreated topic has the same places again.
func (l *ListedLetter) Number() uint32 { return l.number }

// LetterPage is a part of the dead letters that a query chooses.
type LetterPage struct {
	Letters []ListedLetter
	Total   int          // in all parts
	Records RecordCounts // of the query without its state
	// Undecodable and WithoutPayload count the dead letters that a search has not found, but could not check either.
	Undecodable, WithoutPayload int
}

// List returns up to count dead letters, the newest first, without the first skip of them.
func (v *LetterView) List(q LetterQuery, skip, count int) (page LetterPage) {
	var records [urgencyCount]int
	for number := range v.inCause(q) {
		state := v.urgencyAt(number)
		isInState := state.isIn(q.State)
		if q.Hits != nil && !q.Hits.found.has(number) {
			if isInState && q.Hits.undecodable.has(number) {
				page.Undecodable++
			} else if isInState && q.Hits.withoutPayload.has(number) {
				page.WithoutPayload++
			}
			continue
		}

		records[state]++
		if !isInState {
			continue
		}
		if page.Total >= skip && len(page.Letters) < count {
			page.Letters = append(page.Letters, v.describe(number))
		}
		page.Total++
	}
	page.Records = newRecordCounts(records)
	return page
}

// inCause applies LetterQuery.Cause and Seen.
func (v *LetterView) inCause(q LetterQuery) iter.Seq[uint32] {
	cause := slices.IndexFunc(v.Causes, func(c Cause) bool { return c.ID == q.Cause })
	seen := v.Seen
	if q.Seen != nil {
		seen = *q.Seen
	}

	return func(yield func(uint32) bool) {
		for _, number := range v.listed {
			isChosen := number < seen && (q.Cause == "" || int(v.letters.at(number).cause) == cause)
			if isChosen && !yield(number) {
				return
			}
		}
	}
}

// Find returns the dead letter at a place, even if another one is listed for its record.
func (v *LetterView) Find(place letter.Place) (l ListedLetter, found bool) {
	for i, numbers := range v.numbers {
		if at := v.places[i]; at.topic != place.Topic || at.partition != place.Partition {
			continue
		}
		if index, found := searchByOffset(&v.letters, numbers, place.Offset); found {
			return v.describe(numbers[index]), true
		}
	}
	return ListedLetter{}, false
}

func (v *LetterView) describe(number uint32) ListedLetter {
	entry := v.letters.at(number)
	at := v.places[entry.place]
	cause := &v.Causes[entry.cause]
	return ListedLetter{
		Place:        letter.Place{Topic: at.topic, Partition: at.partition, Offset: entry.placeOffset},
		Group:        entry.origin.Value().group,
		Topic:        cause.Topic,
		Reason:       cause.Reason,
		Template:     cause.Template,
		Time:         timeFromHistory(entry.failedAtMs),
		State:        v.urgencyAt(number).state(),
		AcceptedLate: v.urgencyAt(number) == urgencyAcceptedLate,
		FailedAgain:  v.failedAgain.has(number),
		Rounds:       int(entry.rounds),
		HasPayload:   entry.payloadRank > 0,
		number:       number,
	}
}

func (u urgency) isClosed() bool { return u <= urgencyEarlierRound }

func (u urgency) isIn(state string) bool {
	return state == "" || state == u.state() || (state == StateClosed && u.isClosed())
}

// state is the reverse of Letter.urgency.
func (u urgency) state() string {
	switch {
	case u.isOpen():
		return stateOpen
	case u == urgencyScheduled:
		return stateScheduled
	case !u.isClosed():
		return stateUnconfirmed
	case u == urgencyAccepted:
		return stateAccepted
	case u == urgencyDiscarded:
		return stateDiscarded
	}
	return stateReplayed
}
