package history

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxIntentRecords is the largest number of copies in one Intent.
const MaxIntentRecords = 1000

// Intent announces copies for one partition of a target, before they are sent without a transaction. It has their
// producer id and sequence numbers, which a broker takes only once. So any run can send the rest.
//
// In the topic, it is a Sending entry and then a Replayed entry for each record, all in one transaction. The Replayed
// entries keep earlier releases from sending the records, too.
type Intent struct {
	Target, TargetID string
	Partition        int32
	StartOffset      int64 // no copy is before it
	ProducerID       int64
	FirstSequence    int32
	Claims           []*Claim // in the order of their sequence numbers; nil: its entry was taken back, or is missing

	WrittenAt  time.Time // by the writer's clock, but not later than this reader has seen it
	RevokedAt  time.Time // when this reader has seen the Revoked entry; zero: there is none
	IsFinished bool
}

// Claim is a record in an Intent.
type Claim struct {
	Entry  Entry // of the kind Replayed
	Intent *Intent
	IDHash uint32 // of the copy's dead-letter id, by which it is found in the target
}

// HashID returns a value for Claim.IDHash.
func HashID(id string) uint32 { return crc32.ChecksumIEEE([]byte(id)) }

// MaySend reports whether further copies may be sent, as far as the history was read.
func (i *Intent) MaySend() bool { return !i.IsFinished && i.RevokedAt.IsZero() }

// Entry returns the intent's entry of the kind Sending or Revoked.
func (i *Intent) Entry(kind Kind) Entry {
	return Entry{
		Kind:      kind,
		Topic:     i.Target,
		TopicID:   i.TargetID,
		Partition: i.Partition,
		Offset:    i.StartOffset,
		Target:    fmt.Sprintf("%d:%d", i.ProducerID, i.FirstSequence),
		Value:     int64(len(i.Claims)),
	}
}

// claimFormat has the Target and the partition of the Sending entry, the record's index, and Claim.IDHash.
const claimFormat = "%s %d %d %x"

// Announce returns the entries that begin the intent.
func (i *Intent) Announce() []Entry {
	sending := i.Entry(Sending)
	entries := []Entry{sending}
	for index, claim := range i.Claims {
		entry := claim.Entry
		entry.Claim = fmt.Sprintf(claimFormat, sending.Target, i.Partition, index, claim.IDHash)
		entries = append(entries, entry)
	}
	return entries
}

// Finish returns the entries that end the intent, after so many of its copies have arrived.
func (i *Intent) Finish(arrived int) (entries []Entry) {
	for _, claim := range i.Claims[arrived:] {
		if claim != nil {
			entries = append(entries, claim.Entry)
		}
	}
	entries = append(entries, i.Entry(Sending))
	if !i.RevokedAt.IsZero() {
		entries = append(entries, i.Entry(Revoked))
	}

	for n := range entries {
		entries[n].IsTombstone = true
	}
	return entries
}

// Intents follows the unfinished intents while the topic is read. The zero value has none.
type Intents struct {
	unfinished map[intentKey]*Intent
	claims     map[sourceKey][]*Claim
}

type intentKey struct {
	target, producer string
	partition        int32
}

type sourceKey struct {
	topic     string
	partition int32
	offset    int64
}

func newSourceKey(entry *Entry) sourceKey {
	return sourceKey{topic: entry.Topic, partition: entry.Partition, offset: entry.Offset}
}

// Apply takes the next entry of the topic, and calls each for the entries that now count. A Replayed entry counts only
// once its intent is finished. each gets no tombstones, and no entries about intents.
func (s *Intents) Apply(entry *Entry, writtenAt time.Time, each func(*Entry)) {
	key := intentKey{target: entry.Topic, producer: entry.Target, partition: entry.Partition}
	switch {
	case entry.Kind == Sending && entry.IsTombstone:
		s.finish(key, each)
	case entry.Kind == Replayed && entry.IsTombstone:
		s.takeBack(entry)
	case entry.IsTombstone:
	case entry.Kind == Sending:
		s.begin(key, entry, writtenAt)
	case entry.Kind == Revoked:
		if intent := s.unfinished[key]; intent != nil && intent.RevokedAt.IsZero() {
			intent.RevokedAt = time.Now()
		}
	case entry.Kind == Replayed && s.addClaim(entry):
	default:
		each(entry)
	}
}

func (s *Intents) begin(key intentKey, entry *Entry, writtenAt time.Time) {
	intent := &Intent{Target: entry.Topic, TargetID: entry.TopicID, Partition: entry.Partition, StartOffset: entry.Offset}
	_, err := fmt.Sscanf(entry.Target, "%d:%d", &intent.ProducerID, &intent.FirstSequence)
	if err != nil || entry.Value < 1 || entry.Value > MaxIntentRecords || s.unfinished[key] != nil {
		return
	}

	intent.Claims = make([]*Claim, entry.Value)
	intent.WrittenAt = slices.MinFunc([]time.Time{writtenAt, time.Now()}, time.Time.Compare)
	if s.unfinished == nil {
		s.unfinished = map[intentKey]*Intent{}
		s.claims = map[sourceKey][]*Claim{}
	}
	s.unfinished[key] = intent
}

// addClaim reports whether the entry belongs to an unfinished intent.
func (s *Intents) addClaim(entry *Entry) bool {
	if len(s.unfinished) == 0 || entry.Claim == "" {
		return false
	}

	key, index, idHash, err := parseClaim(entry)
	intent := s.unfinished[key]
	if err != nil || intent == nil || index < 0 || index >= len(intent.Claims) {
		return false
	}

	if intent.Claims[index] == nil {
		claim := &Claim{Entry: *entry, Intent: intent, IDHash: idHash}
		intent.Claims[index] = claim
		s.claims[newSourceKey(entry)] = append(s.claims[newSourceKey(entry)], claim)
	}
	return true
}

// parseClaim reads claimFormat. fmt.Sscanf would take a fifth of the time of a command.
func parseClaim(entry *Entry) (key intentKey, index int, idHash uint32, err error) {
	fields := strings.SplitN(entry.Claim, " ", 4)
	if len(fields) != 4 {
		return intentKey{}, 0, 0, errMalformed
	}

	partition, partitionErr := strconv.ParseInt(fields[1], 10, 32)
	index, indexErr := strconv.Atoi(fields[2])
	hash, hashErr := strconv.ParseUint(fields[3], 16, 32)
	key = intentKey{target: entry.Target, producer: fields[0], partition: int32(partition)}
	return key, index, uint32(hash), cmp.Or(partitionErr, indexErr, hashErr)
}

func (s *Intents) takeBack(tombstone *Entry) {
	for _, claim := range s.ClaimsOf(tombstone) {
		entry := &claim.Entry
		isSameRecord := entry.TopicID == tombstone.TopicID && entry.Checksum == tombstone.Checksum
		if isSameRecord && entry.Target == tombstone.Target && entry.Group == tombstone.Group {
			claim.Intent.Claims[slices.Index(claim.Intent.Claims, claim)] = nil
			s.forget(claim)
			return
		}
	}
}

func (s *Intents) finish(key intentKey, each func(*Entry)) {
	intent := s.unfinished[key]
	if intent == nil {
		return
	}

	delete(s.unfinished, key)
	intent.IsFinished = true
	for _, claim := range intent.Claims {
		if claim != nil {
			s.forget(claim)
			each(&claim.Entry)
		}
	}
}

func (s *Intents) forget(claim *Claim) {
	key := newSourceKey(&claim.Entry)
	s.claims[key] = slices.DeleteFunc(s.claims[key], func(other *Claim) bool { return other == claim })
	if len(s.claims[key]) == 0 {
		delete(s.claims, key)
	}
}

// ClaimsOf returns the unfinished claims of the records at an entry's topic, partition and offset.
func (s *Intents) ClaimsOf(source *Entry) []*Claim { return s.claims[newSourceKey(source)] }

// Unfinished returns the unfinished intents, oldest first.
func (s *Intents) Unfinished() []*Intent {
	return slices.SortedFunc(maps.Values(s.unfinished), func(a, b *Intent) int { return a.WrittenAt.Compare(b.WrittenAt) })
}

// Find returns the unfinished intent that was read from the entries of another, or nil.
func (s *Intents) Find(announced *Intent) *Intent {
	entry := announced.Entry(Sending)
	return s.unfinished[intentKey{target: entry.Topic, producer: entry.Target, partition: entry.Partition}]
}
