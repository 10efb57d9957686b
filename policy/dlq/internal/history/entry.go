// Package history defines the compacted topic that remembers what became of dead letters: which records a redrive has
// replayed, and which records their group accepted after all. One topic serves a whole cluster, because the dead
// letters of one record can be in several topics. Start with [Entry].
//
// A key is text with spaces between its fields, and the value is a decimal number:
//
//	v1 KIND TOPIC TOPIC-ID PARTITION OFFSET CHECKSUM TARGET GROUP
//
// Unknown fields are empty. Only the last field can itself contain spaces. Facts that were added after 0.11.0
// are in record headers, which earlier releases ignore.
package history

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/username"
)

// Kind says what an entry means.
type Kind string

// The kinds.
const (
	// Replayed: the record was written to Target. Group is the --group of the run, if it had one. Value is the time.
	Replayed Kind = "returned"
	// Accepted: Group accepted the record. This cancels the group's dead letters up to the time in Value.
	Accepted Kind = "accepted"
	// AcceptedLate: a member of Group finished the record, and accepted it after its lock. This describes the group's
	// dead letters up to the time in Value, and cancels none. Earlier releases ignore a kind that they do not know.
	AcceptedLate Kind = "accepted_late"
	// Copies: Value records from Offset on were written by a redrive. Target is the number of their hops. Brokers do
	// not copy headers to their dead letters, so headers alone cannot carry that number.
	Copies Kind = "copies"
	// Position: runs of Group, which had no history and are older than 0.17.0, have read this partition of a
	// dead-letter topic up to Value.
	Position Kind = "position"
	// Discarded: an operator has decided that Group needs no replay of the record. Value is when the record failed.
	Discarded Kind = "discarded"
	// Expired: a redrive has reported that retention deleted Value records from Offset on before their replay.
	Expired Kind = "expired"
	// NoRecord: a redrive has found only markers, or aborted or compacted records, at Value listed offsets from Offset
	// on.
	NoRecord Kind = "no_record"
	// Sending: a redrive is about to write Value copies to this partition, at or behind Offset. Target has the producer
	// id and the first sequence number. A tombstone ends it. See Intent.
	Sending Kind = "sending"
	// Revoked: nobody may send further copies for the Sending entry with the same fields.
	Revoked Kind = "revoked"
	// ClosedUntil: all dead letters before the offset Value are closed in this partition of a dead-letter topic. Offset
	// is 0, so that compaction keeps only the latest entry.
	ClosedUntil Kind = "closed_until"
	// NotedAccepted and NotedAcceptedLate repeat a note that is before ClosedUntil. Like the note, they count only in its
	// dead-letter topic, which is Target.
	NotedAccepted     Kind = "noted_accepted"
	NotedAcceptedLate Kind = "noted_accepted_late"

	// RoundsHeld: a scheduler sends no rounds for Group and the source topic from the dead-letter topic Target. Note
	// says why, and Value may be AwaitsGroup. Without a note, it sends them again.
	RoundsHeld Kind = "rounds_held"
	// RoundRefused: the round of Group's record cannot be sent. Target is the dead-letter topic, and Note says why.
	RoundRefused Kind = "round_refused"
)

// AwaitsGroup is the Value of a RoundsHeld entry whose group is stopped, paused or behind.
const AwaitsGroup = 1

// Entry is one record of the topic. Times are milliseconds since 1970.
type Entry struct {
	Kind           Kind
	Topic, TopicID string
	Partition      int32
	Offset         int64
	Checksum       uint32 // covers key and value; it distinguishes records at the same offset
	Target, Group  string
	Value          int64

	// IsExact limits a discard to the record with Checksum. A discard of 0.11.0 covers all records at its offset,
	// because that release wrote one entry for all of them.
	IsExact bool
	// MaxDeliveryCount limits a discard to the uncertain dead letters up to that count, because their record may fail
	// again. 0: the discard covers all dead letters of the record.
	MaxDeliveryCount int16
	// User is who has replayed or discarded the record, as the writer claims. It may be empty.
	User string
	// Note is why the user has discarded the record, or why a scheduler does not send it. It may be empty.
	Note string
	// EditChecksum is the Checksum of a copy whose value User has edited. 0: the copy has the original value.
	EditChecksum uint32
	// ForGroups has the groups that a replay to another topic was made for. Empty: all.
	ForGroups GroupList
	// Originals is set for Copies since 0.16.0.
	Originals Originals
	// WrittenAt is the timestamp of the record that Parse has read.
	WrittenAt time.Time
	// Claim ties a Replayed entry to its Intent. It is empty before 0.17.0.
	Claim string
	// LeaderEpoch is for ClosedUntil, and shows whether the partition was truncated since. It may be empty.
	LeaderEpoch string
	// Round is set in the entries of a scheduler, which takes them back when their record is gone.
	Round RoundOrigin
	// IsTombstone says that the entry is taken back. Releases before 0.17.0 ignore that.
	IsTombstone bool
}

// RoundOrigin says where the dead letters of a round are. The zero value stands for no round.
type RoundOrigin struct{ DLQTopic, Group string }

// GroupList has names of groups, with a zero byte between them.
type GroupList string

// JoinGroups returns a list of some names.
func JoinGroups(names []string) GroupList { return GroupList(strings.Join(names, "\x00")) }

// Covers reports whether the list has a group, or is empty.
func (l GroupList) Covers(group string) bool {
	return l == "" || strings.Contains("\x00"+string(l)+"\x00", "\x00"+group+"\x00")
}

// MaxNoteBytes is the length of the longest note.
const MaxNoteBytes = 500

const (
	exactHeader  = "ackproxy.exact"
	countHeader  = "ackproxy.max_delivery_count"
	userHeader   = "ackproxy.user"
	editedHeader = "ackproxy.edited"
	noteHeader   = "ackproxy.note"
	groupsHeader = "ackproxy.groups"
	claimHeader  = "ackproxy.claim"
	roundHeader  = "ackproxy.round" // DLQ-TOPIC GROUP
	epochHeader  = "ackproxy.leader_epoch"
)

const version = 1

// ErrNewerFormat means that an entry has a later version of the format.
var ErrNewerFormat = errors.New("a newer ackproxy has written to " + Topic + " (use that version)")

var errMalformed = errors.New("not an entry")

// Record returns the entry as a record. All entries go to partition 0, whose order decides between concurrent runs.
func (e *Entry) Record() *kgo.Record {
	key := fmt.Appendf(nil, "v%d %s %s %s %d %d %x %s %s",
		version, e.Kind, e.Topic, e.TopicID, e.Partition, e.Offset, e.Checksum, e.Target, e.Group)
	if e.IsTombstone {
		return &kgo.Record{Topic: Topic, Key: key}
	}

	record := &kgo.Record{Topic: Topic, Key: key, Value: strconv.AppendInt(nil, e.Value, 10)}
	if e.IsExact {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: exactHeader, Value: []byte("true")})
	}
	if e.MaxDeliveryCount > 0 {
		count := strconv.AppendInt(nil, int64(e.MaxDeliveryCount), 10)
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: countHeader, Value: count})
	}
	if user := username.Clean(e.User); user != "" {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: userHeader, Value: []byte(user)})
	}
	if e.Note != "" {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: noteHeader, Value: []byte(e.Note)})
	}
	if e.EditChecksum != 0 {
		checksum := strconv.AppendUint(nil, uint64(e.EditChecksum), 16)
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: editedHeader, Value: checksum})
	}
	if e.ForGroups != "" {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: groupsHeader, Value: []byte(e.ForGroups)})
	}
	if e.Claim != "" {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: claimHeader, Value: []byte(e.Claim)})
	}
	if e.Round.DLQTopic != "" {
		origin := e.Round.DLQTopic + " " + e.Round.Group
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: roundHeader, Value: []byte(origin)})
	}
	if e.LeaderEpoch != "" {
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: epochHeader, Value: []byte(e.LeaderEpoch)})
	}
	if e.Originals.Topic != "" {
		record.Headers = append(record.Headers,
			kgo.RecordHeader{Key: originalsHeader, Value: []byte(e.Originals.format())})
	}
	return record
}

// Parse is the reverse of Entry.Record.
func Parse(r *kgo.Record) (Entry, error) {
	fields := strings.SplitN(string(r.Key), " ", 9)
	number, marked := strings.CutPrefix(fields[0], "v")
	switch v, _ := strconv.Atoi(number); {
	case marked && v > version:
		return Entry{}, ErrNewerFormat
	case v != version || len(fields) != 9:
		return Entry{}, errMalformed
	}

	partition, err1 := strconv.ParseInt(fields[4], 10, 32)
	offset, err2 := strconv.ParseInt(fields[5], 10, 64)
	checksum, err3 := strconv.ParseUint(fields[6], 16, 32)
	value, err4 := strconv.ParseInt(string(r.Value), 10, 64)
	if r.Value == nil {
		err4 = nil
	}
	maxDeliveryCount, _ := strconv.ParseInt(headerValue(r, countHeader), 10, 16) // 0 without the header
	editChecksum := parseOptionalChecksum(headerValue(r, editedHeader))
	dlqTopic, group, _ := strings.Cut(headerValue(r, roundHeader), " ")
	return Entry{
		Kind:      Kind(fields[1]),
		Topic:     fields[2],
		TopicID:   fields[3],
		Partition: int32(partition),
		Offset:    offset,
		Checksum:  uint32(checksum),
		Target:    fields[7],
		Group:     fields[8],
		Value:     value,
		IsExact:   headerValue(r, exactHeader) == "true",
		User:      username.Clean(headerValue(r, userHeader)),
		Note:      username.CleanText(headerValue(r, noteHeader), MaxNoteBytes),
		ForGroups: GroupList(headerValue(r, groupsHeader)),
		Originals: parseOriginals(headerValue(r, originalsHeader)),
		WrittenAt: r.Timestamp,

		MaxDeliveryCount: int16(maxDeliveryCount),
		EditChecksum:     editChecksum,
		Claim:            headerValue(r, claimHeader),
		LeaderEpoch:      headerValue(r, epochHeader),
		Round:            RoundOrigin{DLQTopic: dlqTopic, Group: group},
		IsTombstone:      r.Value == nil,
	}, cmp.Or(err1, err2, err3, err4)
}

func parseOptionalChecksum(text string) uint32 {
	if text == "" { // strconv would allocate an error for nearly every entry
		return 0
	}
	checksum, _ := strconv.ParseUint(text, 16, 32)
	return uint32(checksum)
}

func headerValue(r *kgo.Record, key string) string {
	for _, header := range r.Headers {
		if header.Key == key {
			return string(header.Value)
		}
	}
	return ""
}
