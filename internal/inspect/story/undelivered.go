package story

import (
	"cmp"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// Reason says why the log has no delivery of a record to a group.
type Reason string

// The reasons.
const (
	NoSuchOffset Reason = "no_such_offset" // the topic has no such partition, or it ends before the offset
	NotARecord   Reason = "no_record"      // the offset has a transaction marker, or its record was compacted away
	Expired      Reason = "expired"        // the topic no longer has the offset
	// The record's transaction was aborted, and the group reads only committed records
	Aborted Reason = "aborted"
	// the group reads only committed records, and a transaction is open at or before it
	OpenTransaction Reason = "open_transaction"
	NoGroup         Reason = "no_group"      // no share group is known to read the partition
	NoSuchGroup     Reason = "no_such_group" // the brokers know no share group with the name
	NotStarted      Reason = "not_started"   // the group has settled nothing in the partition
	NoMembers       Reason = "no_members"    // the partition is assigned to no member of the group
	Paused          Reason = "paused"        // the proxies pause the group
	Blocked         Reason = "blocked"       // an older, unsettled record keeps the group from going on
	NotReached      Reason = "not_reached"   // the group has not come this far
	Passed          Reason = "passed"        // the group is beyond the record: it skipped it, or got it unseen
)

// Content says what a topic has at an offset.
type Content uint8

// The contents.
const (
	ContentUnknown Content = iota
	ContentRecord
	ContentAborted
	ContentNone // a transaction marker, or a gap after compaction
)

// SourcePartition is what the brokers say about the partition of a record.
type SourcePartition struct {
	TopicID    string
	Partitions int32 // the topic's partition count; the fields below are zero if the record's partition does not exist
	Start, End int64
	StableEnd  int64 // the first offset of an open transaction, or else End
	Content    Content
}

// SourceGroup is what the brokers say about a group in the partition of a record.
type SourceGroup struct {
	Missing   bool // the brokers know no such share group
	OtherType bool // they know a group of another type with its name
	// Started says that it has a start offset. A broker stores that only with the first acknowledgement.
	Started bool
	Start   int64  // all offsets before it are settled; the stored value can be behind
	Lag     *int64 // nil: not known
	Deleted int64  // unsettled offsets that the partition no longer has; they are not in Lag
	// These say whether a member has the partition. Both are false if that is not known.
	Assigned, Unassigned bool

	// These are the group's settings, or zero if they cannot be read.
	Window         int64  // share.partition.max.record.locks
	IsolationLevel string // share.isolation.level
	OffsetReset    string // share.auto.offset.reset
}

// ReadCommitted reports whether the group is known to read only committed records. g may be nil.
func (g *SourceGroup) ReadCommitted() bool { return g != nil && g.IsolationLevel == "read_committed" }

// Undelivered is a record of which the log has no delivery to a group.
type Undelivered struct {
	Record   Record           // its group is empty if the reason holds for all
	Progress *Progress        // by the log; may be nil
	Oldest   *Story           // the group's oldest unsettled record; may be nil
	Source   *SourcePartition // nil if the brokers were not queried
	Group    *SourceGroup     // nil if the brokers returned nothing for the group
	Others   []string         // for a missing group: the groups that do read the partition
	Log      *Log
	Gaps     []coverage.Gap // gaps in the log that may hide a delivery
}

// The values of share.partition.max.record.locks: the default, and the lowest that brokers allow by default.
const DefaultWindow, minWindow = 2000, 100

// Reason returns why the record was not delivered, or "" if that is unknown.
func (u *Undelivered) Reason() Reason {
	offset := u.Record.Offset
	source := u.Source
	group := cmp.Or(u.Group, &SourceGroup{})
	if source != nil {
		switch {
		case u.Record.Partition >= source.Partitions || offset >= source.End:
			return NoSuchOffset
		case offset < source.Start:
			return Expired
		case source.Content == ContentNone:
			return NotARecord
		case source.Content == ContentAborted && u.skipsAbortedRecords(group):
			return Aborted
		case offset >= source.StableEnd && group.ReadCommitted():
			return OpenTransaction
		case u.Record.Group == "":
			return NoGroup
		}
	}

	started := group.Started || u.Progress.Started()
	switch {
	case group.Missing && !started:
		return NoSuchGroup
	case u.hasGroupPassedOffset():
		return Passed
	case group.Unassigned && started:
		return NoMembers
	case u.isBlockedByOlderRecord():
		return Blocked
	case u.hasActiveLimit(pausesGroup):
		return Paused
	case started:
		return NotReached
	case u.Group != nil:
		return NotStarted
	}

	return ""
}

// skipsAbortedRecords reports whether the group reads only committed records. If its isolation level is unknown, having
// passed the record counts as evidence.
func (u *Undelivered) skipsAbortedRecords(group *SourceGroup) bool {
	return group.ReadCommitted() || (group.IsolationLevel == "" && u.hasGroupPassedOffset())
}

func (u *Undelivered) hasGroupPassedOffset() bool {
	if g := u.Group; g != nil && g.Started {
		switch {
		case g.Start > u.Record.Offset || (g.Lag != nil && *g.Lag+g.Deleted == 0):
			return true
		case g.Lag != nil && *g.Lag+g.Deleted >= u.Source.End-g.Start:
			// nothing is settled, as after a reset to an earlier offset
			return false
		}
	}
	return u.Progress.Started() && u.Progress.Highest.Offset > u.Record.Offset
}

// isBlockedByOlderRecord reports whether the group has had all offsets that the broker hands out beyond the oldest
// unsettled one. A busy group has that, too, but it has settled few of them, and its oldest record soon changes.
func (u *Undelivered) isBlockedByOlderRecord() bool {
	if u.Oldest == nil || !u.Progress.Started() {
		return false
	}

	oldest := u.Oldest.Record.Offset
	inWindow := u.Progress.Highest.Offset - oldest + 1
	stalled := u.Log.End.Sub(u.Progress.Highest.At) > MaxLapseLogDelay && !u.hasActiveLimit((*limitlog.Limit).Withholds)

	unsettled := int64(0)
	for _, r := range u.Progress.unsettledRanges(oldest, ranges.Max) {
		unsettled += r.Size()
	}

	window := int64(DefaultWindow)
	if u.Group != nil && u.Group.Window > 0 {
		window = u.Group.Window
	} else if stalled {
		window = minWindow
	}
	return inWindow >= window && (stalled || 2*unsettled <= inWindow)
}

// SetRelevantGaps sets u.Gaps to the gaps that may hide a delivery of the record to the group.
func (u *Undelivered) SetRelevantGaps(gaps []coverage.Gap) {
	const clockMargin = time.Minute
	scope := Scope{Group: u.Record.Group, Streams: u.Log.GroupStreams[u.Record.Group]}
	var from, to time.Time // when the delivery can have been, because first deliveries are in the order of offsets
	if p := u.Progress; p.Started() {
		for _, mark := range []Mark{p.Lowest, p.Highest} {
			if mark.Offset < u.Record.Offset {
				from = mark.At.Add(-clockMargin)
			} else if to.IsZero() {
				to = mark.At.Add(clockMargin)
			}
		}
	}

	u.Gaps = nil
	for _, gap := range gaps {
		end := cmp.Or(gap.To, gap.From) // a proxy that has fallen silent has most likely died then
		tooEarly := !end.IsZero() && end.Before(from)
		// a crash has only the time of the next start
		tooLate := !to.IsZero() && gap.From.After(to) && !gap.From.Equal(gap.To)
		// a run may have died with its first events about the group
		ofAnyRun := gap
		ofAnyRun.Stream = ""
		if ofAnyRun.MayConcernGroup(scope.Group, scope.Streams) && !tooEarly && !tooLate {
			u.Gaps = append(u.Gaps, gap)
		}
	}
}
