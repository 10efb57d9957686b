package live

import (
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const maxEvictedRanges = 512 // ranges in a window

// evictedOffsets has the settled records that a window no longer shows. Events about their earlier deliveries can still
// come: the end of a lock is written seconds later, and so is everything from a slow proxy.
type evictedOffsets struct {
	offsets     ranges.Set
	lastEventAt micros.Time // time of the latest event about any of them
}

func (o *evictedOffsets) addRange(first, last int64, changed micros.Time) {
	o.offsets.Set(first, min(last, ranges.Max), true)
	if o.offsets.Len() > maxEvictedRanges {
		o.offsets.DropLowerHalf()
	}
	o.lastEventAt = max(o.lastEventAt, changed)
}

// uniformRangeEnd reports whether first is evicted, and up to which offset, at most last, that stays the same.
func (o *evictedOffsets) uniformRangeEnd(first, last int64) (end int64, isEvicted bool) {
	r := o.offsets.At(first, last)
	return r.Last, r.Value
}

// clearIfGroupWasReset empties the window if an evicted record is delivered anew: the group starts again from there.
func (w *partitionWindow) clearIfGroupWasReset(e *story.Event, offset int64) {
	if _, isEvicted := w.evicted.uniformRangeEnd(offset, offset); !isEvicted {
		return
	}

	after := w.evicted.lastEventAt
	if len(w.streams) > 1 {
		after = after.Add(micros.FromDuration(story.MaxSkew))
	}
	if d, _ := event.Find(e.Lease.Ranges, offset); d.Count == 1 && micros.FromTime(e.At()) > after {
		w.evicted = evictedOffsets{}
		w.ranges = nil
		w.size = 0
	}
}
