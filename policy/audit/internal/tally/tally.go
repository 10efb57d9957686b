// Package tally counts audit events. Every loss is a [Tally], and becomes a gap event.
package tally

import (
	"bytes"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Type is a type of event. The journal stores its values, so new ones go at the end.
type Type uint8

// The types.
const (
	Ack Type = iota
	Summary
	Session
	Undecodable
	AdminRequest
	Control
	Acquire
	LeaseLapsed
	PresumedArchived
	PolicyAction
	DeadLetter
	Requests
	NumTypes
)

var typeNames = [NumTypes]string{
	event.TypeAck, event.TypeSummary, event.TypeSession, event.TypeUndecodable, event.TypeAdminRequest,
	event.TypeControl,
	event.TypeAcquire, event.TypeLeaseLapsed, event.TypePresumedArchived, event.TypePolicyAction, event.TypeDeadLetter,
	event.TypeRequests,
}

// String returns the name that lines have for the type.
func (t Type) String() string { return typeNames[t] }

// ParseType returns the type with a name.
func ParseType(name string) (t Type, ok bool) {
	i := slices.Index(typeNames[:], name)
	return Type(i), i >= 0
}

// Limits of the groups in a tally. With them, a gap fits in one line.
const (
	MaxGroups    = 16
	maxGroupName = 384
)

// Tally counts events by type. It also has their time range, and the first groups that they concern.
type Tally struct {
	Counts     [NumTypes]uint64
	From, To   time.Time
	Groups     [][]byte
	MoreGroups bool
	// FirstSeq and LastSeq enclose the numbers of the events' lines. They are 0 if the events had no lines yet.
	FirstSeq, LastSeq uint64
}

// Events returns the number of all events.
func (t *Tally) Events() (n uint64) {
	for _, count := range t.Counts {
		n += count
	}
	return n
}

// Add counts one event. group is nil if it concerns none.
func (t *Tally) Add(typ Type, at time.Time, group []byte) {
	t.Counts[typ]++
	t.IncludeTime(at)
	t.addGroup(group)
}

// AddLines counts the events of whole lines. It parses them, so it is only for lines that have no tally any more. The
// numbers of the lines count only if they are from the given stream.
func (t *Tally) AddLines(lines []byte, stream string) {
	for text := range bytes.Lines(lines) {
		e, err := event.Parse(text)
		if err != nil {
			continue
		}
		if e.Stream.ID == stream {
			t.widenSeqRange(e.Stream.Seq, e.Stream.Seq)
		}

		typ, known := ParseType(e.Type)
		if !known || e.Stream.Part > 1 {
			continue
		}

		var group []byte
		if e.Target.Group != "" {
			group = []byte(e.Target.Group)
		}
		t.Add(typ, e.At(), group)
	}
}

// Merge adds another tally. It keeps nothing of the other's memory.
func (t *Tally) Merge(other *Tally) {
	for typ, n := range other.Counts {
		t.Counts[typ] += n
	}
	t.IncludeTime(other.From)
	t.IncludeTime(other.To)
	for _, group := range other.Groups {
		t.addGroup(group)
	}
	t.MoreGroups = t.MoreGroups || other.MoreGroups
	t.widenSeqRange(other.FirstSeq, other.LastSeq)
}

// Reset empties the tally, but keeps its memory.
func (t *Tally) Reset() { *t = Tally{Groups: t.Groups[:0]} }

// IncludeTime widens the time range to a time, unless that is zero.
func (t *Tally) IncludeTime(at time.Time) {
	if at.IsZero() {
		return
	}
	if t.From.IsZero() || at.Before(t.From) {
		t.From = at
	}
	if at.After(t.To) {
		t.To = at
	}
}

func (t *Tally) widenSeqRange(first, last uint64) {
	if first != 0 && (t.FirstSeq == 0 || first < t.FirstSeq) {
		t.FirstSeq = first
	}
	t.LastSeq = max(t.LastSeq, last)
}

func (t *Tally) addGroup(group []byte) {
	if group == nil {
		return
	}
	if len(group) > maxGroupName {
		group = group[:maxGroupName]
		t.MoreGroups = true
	}

	for _, known := range t.Groups {
		if bytes.Equal(known, group) {
			return
		}
	}

	n := len(t.Groups)
	if n == MaxGroups {
		t.MoreGroups = true
		return
	}

	t.Groups = slices.Grow(t.Groups, 1)[:n+1]
	t.Groups[n] = append(t.Groups[n][:0], group...)
	if t.Groups[n] == nil { // the empty name is a group, too
		t.Groups[n] = []byte{}
	}
}

// The values of Gap.Reason.
const (
	QueueFull      = "queue_full"      // the events came faster than they could be formatted
	JournalFull    = "journal_full"    // they were not in the journal when the process ended
	JournalDamaged = "journal_damaged" // their records could not be read
	SinkError      = "sink_error"      // one sink did not take them, and there was no room to wait
)

// Gap is a loss with its reason.
type Gap struct {
	Tally
	Reason string
	Sink   string // for SinkError
	Detail string // for SinkError: what was wrong with the sink
}

// UnreadableRecords returns the gap for records of the journal that were found unreadable at a time. Their types, groups
// and times are unknown, so each counts as one acknowledgement.
func UnreadableRecords(count uint64, foundAt time.Time) Gap {
	gap := Gap{Reason: JournalDamaged, Tally: Tally{From: foundAt, To: foundAt, MoreGroups: true}}
	gap.Counts[Ack] = count
	return gap
}
