// Package replays says which records a redrive has replayed, and to which topics. Start with History.
package replays

import (
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// Partition identifies a partition of a source topic.
type Partition struct {
	Topic, TopicID string
	Index          int32
}

// History has the replays of a cluster. It is nil if they are unknown.
type History struct {
	// The values are times in seconds since 1970. They matter only for replays without a topic id.
	byTarget map[Partition]map[string]*ranges.Map[int64]
	noRecord map[Partition]*ranges.Set
	discards *History // with groups in place of targets; may be nil
}

// New returns a history without replays.
func New() *History {
	return &History{byTarget: map[Partition]map[string]*ranges.Map[int64]{}, noRecord: map[Partition]*ranges.Set{}}
}

// Add records a replay. The topic id may be empty.
func (h *History) Add(p Partition, offset int64, target string, replayedAt time.Time) {
	if offset < 0 || offset > ranges.Max {
		return
	}
	if h.byTarget[p] == nil {
		h.byTarget[p] = map[string]*ranges.Map[int64]{}
	}
	if h.byTarget[p][target] == nil {
		h.byTarget[p][target] = new(ranges.Map[int64])
	}

	seconds := replayedAt.Unix()
	if p.TopicID != "" {
		seconds = math.MaxInt64 // one value for all, so that neighbouring offsets merge
	}
	h.byTarget[p][target].Set(offset, offset, seconds)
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
			if replayed.Value != 0 && replayed.Value >= existedAt.Unix() {
				targets = append(targets, target)
			}
		}
	}

	slices.Sort(targets)
	return slices.Compact(targets), last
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

// AddDiscard records that a group needs no replay of a record. The topic id may be empty.
func (h *History) AddDiscard(p Partition, offset int64, group string, failedAt time.Time) {
	if h.discards == nil {
		h.discards = New()
	}
	h.discards.Add(p, offset, group, failedAt)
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
