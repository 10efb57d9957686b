// Package replays says which records a redrive has replayed, and to which topics. Start with History.
package replays

import (
	"math"
	"slices"
	"time"
	"unique"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// Partition identifies a partition of a source topic.
type Partition struct {
	Topic, TopicID string
	Index          int32
}

// History has the replays of a cluster. It is nil if they are unknown.
type History struct {
	byTarget map[Partition]map[string]*ranges.Map[action]
	noRecord map[Partition]*ranges.Set
	discards *History // with groups in place of targets; may be nil
}

// action is the replay or the discard of a record.
type action struct {
	seconds int64 // since 1970; it matters only without a topic id
	user    unique.Handle[string]
	note    unique.Handle[string]
}

func (a action) happenedSince(t time.Time) bool { return a.seconds != 0 && a.seconds >= t.Unix() }

// New returns a history without replays.
func New() *History {
	return &History{byTarget: map[Partition]map[string]*ranges.Map[action]{}, noRecord: map[Partition]*ranges.Set{}}
}

// Add records a replay. The topic id and the user may be empty.
func (h *History) Add(p Partition, offset int64, target string, replayedAt time.Time, user string) {
	h.add(p, offset, target, newAction(p, replayedAt, user, ""))
}

func newAction(p Partition, at time.Time, user, note string) action {
	seconds := at.Unix()
	if p.TopicID != "" {
		seconds = math.MaxInt64 // one value for all, so that neighbouring offsets merge
	}
	return action{seconds: seconds, user: unique.Make(user), note: unique.Make(note)}
}

func (h *History) add(p Partition, offset int64, target string, a action) {
	if offset < 0 || offset > ranges.Max {
		return
	}
	if h.byTarget[p] == nil {
		h.byTarget[p] = map[string]*ranges.Map[action]{}
	}
	if h.byTarget[p][target] == nil {
		h.byTarget[p][target] = new(ranges.Map[action])
	}
	h.byTarget[p][target].Set(offset, offset, a)
}

// Targets returns the sorted topics to which the offset first was replayed, and up to which offset that is the same.
// A replay without a topic id may be about an earlier topic of that name, so it counts only from the time existedAt on.
func (h *History) Targets(p Partition, first, last int64, existedAt time.Time) (targets []string, sameUpTo int64) {
	if h == nil {
		return nil, last
	}

	for _, key := range []Partition{p, {Topic: p.Topic, Index: p.Index}} {
		for target, offsets := range h.byTarget[key] {
			replayed := offsets.At(first, last)
			last = replayed.Last
			if replayed.Value.happenedSince(existedAt) {
				targets = append(targets, target)
			}
		}
	}

	slices.Sort(targets)
	return slices.Compact(targets), last
}

// ReplayedBy returns the sorted users who are known to have replayed a record to some of its Targets.
func (h *History) ReplayedBy(p Partition, offset int64, targets []string, existedAt time.Time) (users []string) {
	if h == nil {
		return nil
	}

	for _, key := range []Partition{p, {Topic: p.Topic, Index: p.Index}} {
		for target, offsets := range h.byTarget[key] {
			replay := offsets.At(offset, offset).Value
			if slices.Contains(targets, target) && replay.happenedSince(existedAt) && replay.user.Value() != "" {
				users = append(users, replay.user.Value())
			}
		}
	}

	slices.Sort(users)
	return slices.Compact(users)
}

// AddNoRecord records offsets at which a redrive has found no record, such as transaction markers.
func (h *History) AddNoRecord(p Partition, first, count int64) {
	if first < 0 || count > ranges.Max-first {
		return
	}
	if h.noRecord[p] == nil {
		h.noRecord[p] = new(ranges.Set)
	}
	h.noRecord[p].Set(first, first+count-1, true)
}

// CountNoRecord counts the offsets from first to last that AddNoRecord has recorded.
func (h *History) CountNoRecord(p Partition, first, last int64) (count int64) {
	if h == nil || h.noRecord[p] == nil {
		return 0
	}
	for offsets := range h.noRecord[p].Within(first, last) {
		if offsets.Value {
			count += offsets.Size()
		}
	}
	return count
}

// AddDiscard records that a group needs no replay of a record. The topic id, the user and the note may be empty.
func (h *History) AddDiscard(p Partition, offset int64, group string, failedAt time.Time, user, note string) {
	if h.discards == nil {
		h.discards = New()
	}
	h.discards.add(p, offset, group, newAction(p, failedAt, user, note))
}

// IsDiscarded is like Targets, for the discards of a group.
func (h *History) IsDiscarded(
	group string,
	p Partition,
	first, last int64,
	existedAt time.Time,
) (is bool, sameUpTo int64) {
	if h == nil {
		return false, last
	}
	groups, last := h.discards.Targets(p, first, last, existedAt)
	return slices.Contains(groups, group), last
}

// DiscardedBy is like ReplayedBy, for the discards of a group.
func (h *History) DiscardedBy(group string, p Partition, offset int64, existedAt time.Time) []string {
	if h == nil {
		return nil
	}
	return h.discards.ReplayedBy(p, offset, []string{group}, existedAt)
}

// DiscardNote returns why a record was discarded for a group, or "".
func (h *History) DiscardNote(group string, p Partition, offset int64, existedAt time.Time) string {
	if h == nil || h.discards == nil {
		return ""
	}
	for _, key := range []Partition{p, {Topic: p.Topic, Index: p.Index}} {
		if offsets := h.discards.byTarget[key][group]; offsets != nil {
			if discard := offsets.At(offset, offset).Value; discard.happenedSince(existedAt) {
				return discard.note.Value()
			}
		}
	}
	return ""
}
