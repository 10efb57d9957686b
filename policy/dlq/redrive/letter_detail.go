package redrive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file reads the records of the dead letters that a LetterView lists.

// ErrLetterGone means that retention or a purge has taken a dead letter from its place.
var ErrLetterGone = errors.New("the dead letter is no longer at this place")

// Payload is the record of a dead letter. It keeps its whole fetch response in memory.
type Payload struct {
	Key, Value []byte
	Headers    []policy.RecordHeader // the record's own
	Message    string

	record *kgo.Record
}

func newPayload(record *kgo.Record) Payload {
	info, headers, _ := parseDeadLetterHeaders(record)
	return Payload{Key: record.Key, Value: record.Value, Headers: letter.Original(headers), Message: info.Message, record: record}
}

// ReadPayloads calls each for those of some dead letters that still exist, in no order.
func (x *LetterIndex) ReadPayloads(
	ctx context.Context,
	view *LetterView,
	letters []ListedLetter,
	each func(number uint32, payload Payload),
) error {
	byPlace := map[int32][]uint32{}
	for _, l := range letters {
		place := view.letters.at(l.number).place
		byPlace[place] = append(byPlace[place], l.number)
	}

	const maxBytes = 16 << 10 // a fetch returns a whole batch anyway
	topics := map[string]*kafkaread.Topic{}
	for place, numbers := range byPlace {
		slices.Sort(numbers)
		err := x.readLetters(ctx, view, topics, place, numbers, maxBytes, func(number uint32, record *kgo.Record) {
			each(number, newPayload(record))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readLetters reads sorted dead letters of one partition, and fetches nothing between those that are far apart. topics
// has the topics that the caller has described so far.
func (x *LetterIndex) readLetters(
	ctx context.Context,
	view *LetterView,
	topics map[string]*kafkaread.Topic,
	place int32,
	numbers []uint32,
	maxBytes int32,
	each func(number uint32, record *kgo.Record),
) (err error) {
	at := view.places[place]
	topic := topics[at.topic]
	if topic == nil {
		topic, err = x.follower.client.Describe(ctx, at.topic)
	}
	if IsTopicMissing(err) || (err == nil && topic.ID != at.topicID) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("topic %s: %w", at.topic, err)
	}
	topics[at.topic] = topic

	offsetOf := func(number uint32) int64 { return view.letters.at(number).placeOffset }
	cursor := newReadCommittedCursor(x.follower.client, topic, at.partition, 0, offsetOf(numbers[len(numbers)-1])+1)
	cursor.MaxBytes = maxBytes
	for len(numbers) > 0 && cursor.Next < cursor.End {
		cursor.Next = max(cursor.Next, offsetOf(numbers[0]))
		records, err := cursor.Read(ctx)
		if err != nil {
			return fmt.Errorf("read %s: %w", at.topic, err)
		}

		for _, record := range records {
			for len(numbers) > 0 && offsetOf(numbers[0]) <= record.Offset {
				if offsetOf(numbers[0]) == record.Offset {
					each(numbers[0], record)
				}
				numbers = numbers[1:]
			}
		}
	}
	return nil
}

// LetterDetail is all that is known about a dead letter.
type LetterDetail struct {
	Letter
	Payload Payload
	Listed  ListedLetter // its state can be older than that of Letter
	// UnconfirmedCause is limit_unknown, below_limit or no_history, if the dead letter is unconfirmed.
	UnconfirmedCause string
	// JobRounds has the dead letters of its job, the oldest first, if that has rounds.
	JobRounds []ListedLetter
	Outcomes  []CopyOutcome
}

// CausesToInclude returns the values of Options.Include that a replay of the dead letter needs in its present state.
func (d *LetterDetail) CausesToInclude() (causes []string) {
	if d.IsScheduled() {
		causes = append(causes, IncludeScheduled)
	}
	if d.IsUnconfirmed() {
		causes = append(causes, causeDeliveryLimit, causeNoHistory)
	}
	if d.AcceptedLate {
		causes = append(causes, causeAcceptedLate)
	}
	return causes
}

// CopyOutcome says what has become of the copy of a replay.
type CopyOutcome struct {
	Copy
	FailedAgain *ListedLetter // the copy's own dead letter; nil if it has none so far
}

// Describe returns ErrLetterGone if there is no dead letter at a place.
func (x *LetterIndex) Describe(ctx context.Context, view *LetterView, place letter.Place) (LetterDetail, error) {
	listed, found := view.Find(place)
	if !found {
		return LetterDetail{}, ErrLetterGone
	}

	detail := LetterDetail{Listed: listed}
	err := x.ReadPayloads(ctx, view, []ListedLetter{listed}, func(_ uint32, payload Payload) { detail.Payload = payload })
	if err != nil {
		return LetterDetail{}, err
	}
	if detail.Payload.record == nil {
		return LetterDetail{}, ErrLetterGone
	}

	own := view.letters.at(listed.number)
	siblings := view.findNumbers(func(entry *indexEntry) bool {
		return entry.offset == own.offset && entry.siblingHash() == own.siblingHash()
	})
	if err := x.takeTurn(ctx); err != nil {
		return LetterDetail{}, err
	}
	var copies []Copy
	view.learnLastFailures(&x.inspector.catalog, siblings)
	dead := x.inspector.catalog.parseDeadLetter(detail.Payload.record, "")
	if dead != nil {
		detail.Letter = x.inspector.describe(detail.Payload.record, dead)
		copies = x.inspector.findCopies(dead)
	}
	x.inspector.catalog.limits.lastFailures = nil
	x.endTurn()
	if dead == nil { // an unclean leader election has put another record there
		return LetterDetail{}, ErrLetterGone
	}

	detail.UnconfirmedCause = unconfirmedCauses[detail.urgency()]
	detail.JobRounds = view.findRounds(own.job)
	for _, c := range copies {
		detail.Outcomes = append(detail.Outcomes, CopyOutcome{Copy: c, FailedAgain: view.findLetterOfCopy(c, dead)})
	}
	return detail, nil
}

var unconfirmedCauses = map[urgency]string{
	urgencyLimitUnknown: "limit_unknown",
	urgencyBelowLimit:   "below_limit",
	urgencyNoHistory:    causeNoHistory,
}

// findNumbers returns the newest few of the dead letters that meet a condition, the oldest first.
func (v *LetterView) findNumbers(matches func(*indexEntry) bool) []sortedLetter {
	const maxFound = 100
	var sorted []sortedLetter
	for _, numbers := range v.numbers {
		for _, number := range numbers {
			if entry := v.letters.at(number); matches(entry) {
				sorted = append(sorted, sortedLetter{key: entry.failedAtMs, number: number})
			}
		}
	}

	sortLetters(sorted)
	return sorted[max(0, len(sorted)-maxFound):]
}

func (v *LetterView) findAll(matches func(*indexEntry) bool) (found []ListedLetter) {
	for _, l := range v.findNumbers(matches) {
		found = append(found, v.describe(l.number))
	}
	return found
}

func (v *LetterView) findRounds(job uint64) []ListedLetter {
	if job == 0 {
		return nil
	}
	rounds := v.findAll(func(entry *indexEntry) bool { return entry.job == job })
	return slices.CompactFunc(rounds, func(a, b ListedLetter) bool { return a.Rounds == b.Rounds && a.State == b.State })
}

// findLetterOfCopy returns the fullest one. Any group counts in a topic that was chosen for the replay.
func (v *LetterView) findLetterOfCopy(c Copy, original *deadLetter) *ListedLetter {
	found := v.findAll(func(entry *indexEntry) bool {
		if entry.offset != c.Offset {
			return false
		}
		origin := entry.origin.Value()
		isForGroup := origin.group == original.Group || c.Topic != original.Topic
		return origin.topic == c.Topic && origin.partition == c.Partition && isForGroup
	})
	if len(found) == 0 {
		return nil
	}

	rank := func(l ListedLetter) int { return int(v.letters.at(l.number).payloadRank) }
	return new(slices.MaxFunc(found, func(a, b ListedLetter) int { return rank(a) - rank(b) }))
}

// ReadEditedValue returns the value of a copy that a replay has edited, or nil if it cannot be read. It returns no other
// record, because anyone who can write to the history chooses the place of a copy.
func (x *LetterIndex) ReadEditedValue(ctx context.Context, c Copy) []byte {
	topic, err := x.follower.client.Describe(ctx, c.Topic)
	if err != nil || c.Partition < 0 || int(c.Partition) >= len(topic.Leaders) || c.Offset < 0 {
		return nil
	}

	records, _ := newReadCommittedCursor(x.follower.client, topic, c.Partition, c.Offset, c.Offset+1).Read(ctx)
	isMark := func(h kgo.RecordHeader) bool { return h.Key == letter.HeaderEditedBy }
	if len(records) == 0 || !slices.ContainsFunc(records[0].Headers, isMark) {
		return nil
	}
	return records[0].Value
}

// HasPassed reports whether a share group has ended all deliveries of a copy. isKnown is false if the brokers do not
// tell. A dead letter of that copy is only in a view that was read later.
func (x *LetterIndex) HasPassed(ctx context.Context, group string, c Copy) (hasPassed, isKnown bool) {
	const timeout = 2 * time.Second
	const maxPartition = 100_000 // anyone who can write to the history chooses it
	if group == "" || c.Partition < 0 || c.Partition > maxPartition {
		return false, false
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	positions, err := groups.ReadPositions(ctx, x.follower.client, group, c.Topic, int(c.Partition)+1)
	if err != nil || positions[c.Partition].StartOffset < 0 {
		return false, false
	}
	return positions[c.Partition].HasPassed(c.Offset), true
}
