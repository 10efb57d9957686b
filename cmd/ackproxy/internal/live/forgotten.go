package live

import (
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const maxForgotten = 256 // ranges in a window

// forgotten has the settled records that a window no longer shows. Lines about their earlier deliveries can still come:
// the end of a lock is written seconds later, and so is everything from a slow proxy.
type forgotten struct {
	ranges  []offsets // ascending, without overlaps
	changed int64     // time of the latest event about any of them, in microseconds
}

type offsets struct{ first, last int64 }

// from returns the index of the first range that ends at or after an offset.
func (f *forgotten) from(offset int64) int {
	return sort.Search(len(f.ranges), func(i int) bool { return f.ranges[i].last >= offset })
}

func (f *forgotten) add(first, last, changed int64) {
	i := f.from(first - 1)
	j := i
	for ; j < len(f.ranges) && f.ranges[j].first <= last+1; j++ {
		first, last = min(first, f.ranges[j].first), max(last, f.ranges[j].last)
	}
	f.ranges = slices.Replace(f.ranges, i, j, offsets{first, last})
	f.ranges, f.changed = f.ranges[max(0, len(f.ranges)-maxForgotten):], max(f.changed, changed)
}

// extent reports whether first is forgotten, and up to which offset, at most last, the answer is the same.
func (f *forgotten) extent(first, last int64) (end int64, is bool) {
	switch i := f.from(first); {
	case i == len(f.ranges):
		return last, false
	case f.ranges[i].first > first:
		return min(last, f.ranges[i].first-1), false
	default:
		return min(last, f.ranges[i].last), true
	}
}

// noticeReset empties the window if a forgotten record is delivered anew: the group starts again from there.
func (w *window) noticeReset(e *story.Event, offset int64) {
	if _, is := w.forgotten.extent(offset, offset); !is {
		return
	}
	after := w.forgotten.changed
	if len(w.streams) > 1 {
		after += story.MaxSkew.Microseconds()
	}
	if d, _ := event.Find(e.Lease.Ranges, offset); d.Count == 1 && e.At().UnixMicro() > after {
		w.forgotten, w.runs, w.size = forgotten{}, nil, 0
	}
}
