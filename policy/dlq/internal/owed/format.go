package owed

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// formatVersion is the version of both files.
const formatVersion = 1

type savedSnapshot struct {
	Version    int             `json:"version"`
	Deliveries []savedDelivery `json:"deliveries"`
}

// changesHeader is the first line of the changes. Each further line is a savedDelivery.
type changesHeader struct {
	Version  int    `json:"version"`
	Snapshot string `json:"snapshot"` // its SHA-256
}

type savedDelivery struct {
	Group         string        `json:"group"`
	Member        string        `json:"member,omitempty"`
	ClientID      string        `json:"client_id,omitempty"`
	Principal     string        `json:"principal,omitempty"`
	Topic         string        `json:"topic,omitempty"`
	TopicID       string        `json:"topic_id"`
	Partition     int32         `json:"partition"`
	First         int64         `json:"first"`
	Last          int64         `json:"last"`
	Dense         bool          `json:"dense,omitempty"` // each offset has a record
	DeliveryCount int16         `json:"delivery_count,omitempty"`
	AcquiredAt    time.Time     `json:"acquired_at,omitzero"`
	Reason        letter.Reason `json:"reason,omitempty"`
	Cause         string        `json:"cause,omitempty"`
	Message       string        `json:"message,omitempty"`
	Held          bool          `json:"held,omitempty"`          // the delivery had not ended
	LimitUnknown  bool          `json:"limit_unknown,omitempty"` // it may not have been the last delivery
	AwaitsLast    bool          `json:"awaits_last,omitempty"`   // it was released for its last delivery, which was not seen
	Gone          bool          `json:"gone,omitempty"`          // only in a change: the offsets are no longer saved
}

func newSavedDelivery(c change) savedDelivery {
	saved := savedDelivery{
		Group:     c.partition.Group,
		TopicID:   c.partition.Topic.String(),
		Partition: c.partition.Index,
		First:     c.run.First,
		Last:      c.run.Last,
	}

	entry := c.run.Value
	if entry == nil {
		saved.Gone = true
		return saved
	}

	saved.Member = entry.Letter.Member
	saved.ClientID = entry.Letter.ClientID
	saved.Principal = entry.Letter.Principal
	saved.Topic = entry.Letter.Topic
	saved.Dense = entry.IsDense
	saved.DeliveryCount = entry.Letter.DeliveryCount
	saved.AcquiredAt = entry.AcquiredAt.UTC()
	saved.Reason = entry.Letter.Reason
	saved.Cause = entry.Letter.Cause
	saved.Message = entry.Letter.Message
	saved.Held = entry.State == Held
	saved.AwaitsLast = entry.LastAttempt != NotAwaited
	saved.LimitUnknown = entry.Letter.LimitUnknown || saved.AwaitsLast // for a reader that does not know AwaitsLast
	return saved
}

// encodeSnapshot encodes one run at a time, so that a large table is in memory only once more.
func encodeSnapshot(runs []change) []byte {
	var content bytes.Buffer
	fmt.Fprintf(&content, `{"version":%d,"deliveries":[`, formatVersion)
	encoder := json.NewEncoder(&content)
	for i, run := range runs {
		if i > 0 {
			content.WriteByte(',')
		}
		_ = encoder.Encode(newSavedDelivery(run)) // cannot fail
		if i == 0 {
			content.Grow(len(runs) * content.Len())
		}
	}
	content.WriteString("]}")
	return content.Bytes()
}

func encodeChangesHeader(content *bytes.Buffer, snapshotID string) {
	_ = json.NewEncoder(content).Encode(changesHeader{Version: formatVersion, Snapshot: snapshotID}) // cannot fail
}

func encodeChanges(content *bytes.Buffer, changes []change) {
	encoder := json.NewEncoder(content)
	for _, c := range changes {
		_ = encoder.Encode(newSavedDelivery(c)) // cannot fail
	}
}

// savedRuns is what the files say.
type savedRuns map[Partition]*ranges.Map[*Entry]

func checkVersion(version int) error {
	if version != formatVersion {
		return fmt.Errorf("its format has the version %d, and not %d", version, formatVersion)
	}
	return nil
}

// addSnapshot returns the first error, but adds all that it can read.
func (s savedRuns) addSnapshot(content []byte) error {
	var snapshot savedSnapshot
	if err := json.Unmarshal(content, &snapshot); err != nil {
		return err
	}
	if err := checkVersion(snapshot.Version); err != nil {
		return err
	}

	var err error
	for i := range snapshot.Deliveries {
		err = cmp.Or(err, s.add(&snapshot.Deliveries[i]))
	}
	return err
}

// addChanges ignores the changes to another snapshot, and a last line that a kill has cut short.
func (s savedRuns) addChanges(content []byte, snapshotID string) error {
	firstLine, rest, isComplete := bytes.Cut(content, []byte("\n"))
	if !isComplete {
		return nil
	}

	var header changesHeader
	if err := json.Unmarshal(firstLine, &header); err != nil {
		return fmt.Errorf("%s: %w", ChangesName, err)
	}
	if err := checkVersion(header.Version); err != nil || header.Snapshot != snapshotID {
		return err
	}

	var firstErr error
	for line := range bytes.Lines(rest[:bytes.LastIndexByte(rest, '\n')+1]) {
		var saved savedDelivery
		err := json.Unmarshal(line, &saved)
		if err == nil {
			err = s.add(&saved)
		}
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("%s: %w", ChangesName, err)
		}
	}
	return firstErr
}

func (s savedRuns) add(saved *savedDelivery) error {
	topicID, err := base64.RawURLEncoding.DecodeString(saved.TopicID)
	if err != nil || len(topicID) != len(codec.UUID{}) {
		return fmt.Errorf("%q is not a topic id", saved.TopicID)
	}
	if saved.First < 0 || saved.Last < saved.First || saved.Last > ranges.Max {
		return fmt.Errorf("%d to %d is no range of offsets", saved.First, saved.Last)
	}

	entry := &Entry{
		AcquiredAt:   saved.AcquiredAt,
		State:        Due,
		IsDense:      saved.Dense,
		MayBeWritten: true,
		Letter: letter.Letter{
			Group:         saved.Group,
			Member:        saved.Member,
			ClientID:      saved.ClientID,
			Principal:     saved.Principal,
			Topic:         saved.Topic,
			TopicID:       codec.UUID(topicID),
			Partition:     saved.Partition,
			DeliveryCount: saved.DeliveryCount,
			Reason:        saved.Reason,
			Cause:         saved.Cause,
			Message:       saved.Message,
			LimitUnknown:  saved.LimitUnknown && !saved.AwaitsLast,
		},
	}
	if saved.Held {
		entry.State = Held
	}
	if saved.AwaitsLast {
		entry.LastAttempt = Awaited
	}

	partition := entry.Partition()
	if s[partition] == nil {
		s[partition] = new(ranges.Map[*Entry])
	}
	if saved.Gone {
		entry = nil
	}
	s[partition].Set(saved.First, saved.Last, entry)
	return nil
}
