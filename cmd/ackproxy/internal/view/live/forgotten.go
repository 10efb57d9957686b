package live

import (
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const maxForgotten = 512 // ranges in a window

// forgotten has the settled records that a window no longer shows. Events about their earlier deliveries can still come:
// the end of a lock is written seconds later, and so is everything from a slow proxy.
type forgotten struct {
	offsets ranges.Set
	changed micros.Time // time of the latest event about any of them, in microseconds
}

func (f *forgotten) add(first, last int64, changed micros.Time) {
	f.offsets.Set(first, min(last, ranges.Max), true)
	if f.offsets.Len() > maxForgotten {
		f.offsets.DropLowerHalf()
	}
	f.changed = max(f.changed, changed)
}

// uniformRangeEnd reports whether first is evicted, and up to which offset, at most last, that stays the same.
func (f *forgotten) extent(first, last int64) (end int64, is bool) {
	r := f.offsets.At(first, last)
	return r.Last, r.Value
}

// noticeReset empties the window if an evicted record is delivered anew: the group starts again from there.
func (w *window) noticeReset(e *story.Event, offset int64) {
	if _, is := w.forgotten.extent(offset, offset); !is {
		return
	}
	after := w.forgotten.changed
	if len(w.streams) > 1 {
		after = after.Add(micros.FromDuration(story.MaxSkew))
	}
	if d, _ := event.Find(e.Lease.Ranges, offset); d.Count == 1 && micros.FromTime(e.At()) > after {
		w.forgotten = forgotten{}
		w.runs = nil
		w.size = 0
	}
}
