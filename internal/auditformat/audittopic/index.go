package audittopic

import (
	"math"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// The length of a span in the log, in records. Long spans keep the index small, and short ones keep searches
	// cheap. Between these limits, the length adapts so that a span lasts about spanTime.
	minSpanLength, maxSpanLength = 1 << 10, 1 << 15
	spanTime                     = 30 * time.Second
	// MaxSpanAge makes sure that a span does not expire long before its lines.
	MaxSpanAge = time.Hour
	maxReach   = 1 << 24
	// maxOpenSpans is how many spans of a target take lines. Redeliveries lie below the newest one.
	maxOpenSpans = 4
	maxTargets   = 16384
	maxGroups    = 16
)

// indexer decides which spans the lines of a proxy need.
type indexer struct {
	targets *simplelru.LRU[string, *targetSpans] // by stream and target
	groups  []string                             // at most one more than maxGroups
}

// targetSpans is the state for one target.
type targetSpans struct {
	Target
	confirmed interval
	spans     []openSpan // the newest is last
	length    int64      // the length of the next span, in offsets of the log
	reach     int64      // how far the next span reaches beyond its first line, in source offsets
}

type openSpan struct {
	Span
	used     interval
	openedAt time.Time
}

func newIndexer() *indexer {
	targets, _ := simplelru.NewLRU[string, *targetSpans](maxTargets, nil) // the size is valid
	return &indexer{targets: targets}
}

// indexEvent records where an event was stored. It returns a span if no earlier one covers the event. Offsets that a
// client only claims get no span, so that it can neither fill the index nor widen the searches of others.
func (x *indexer) indexEvent(l *indexedEvent, partition int32, offset int64, now time.Time) *Span {
	all, confirmed := l.offsetIntervals()
	key := string(l.stream) + string(l.target)
	t, ok := x.targets.Get(key)
	if !ok {
		t = &targetSpans{confirmed: emptyInterval, length: minSpanLength}
		t.Target, ok = l.parseTarget()
		if !ok || confirmed.isEmpty() {
			return nil
		}
		x.targets.Add(key, t)
		if len(x.groups) <= maxGroups && !slices.Contains(x.groups, t.Group) {
			x.groups = append(x.groups, t.Group)
		}
	}

	t.confirmed = t.confirmed.union(confirmed)
	sourceOffsets := interval{low: max(all.low, t.confirmed.low), high: min(all.high, t.confirmed.high)}
	if sourceOffsets.isEmpty() {
		return nil
	}

	for i := len(t.spans) - 1; i >= 0; i-- {
		if s := &t.spans[i]; s.coversLogOffset(partition, offset, now) && s.Low <= sourceOffsets.low &&
			sourceOffsets.high <= s.High {
			s.used = s.used.union(sourceOffsets)
			return nil
		}
	}
	return t.startSpan(sourceOffsets, partition, offset, now)
}

func (s *openSpan) coversLogOffset(partition int32, offset int64, now time.Time) bool {
	return s.LogPartition == partition && s.First <= offset && offset <= s.Last && now.Sub(s.openedAt) < MaxSpanAge
}

// startSpan starts a span. Its size follows from how the previous one was used.
func (t *targetSpans) startSpan(sourceOffsets interval, partition int32, offset int64, now time.Time) *Span {
	if n := len(t.spans); n > 0 {
		last := &t.spans[n-1]
		used := min(last.used.high-last.used.low, maxReach) + 1
		switch age := now.Sub(last.openedAt); {
		case last.coversLogOffset(partition, offset, now):
			t.reach = max(t.reach, 2*used)
		case age < spanTime/2 && t.length < maxSpanLength:
			t.length = min(4*t.length, maxSpanLength)
			t.reach = 5 * used
		case age > 2*spanTime:
			t.length = max(t.length/2, minSpanLength)
			t.reach = used + used/4
		default:
			t.reach = used + used/4
		}
	}

	s := Span{
		Target:       t.Target,
		Low:          max(sourceOffsets.low-t.reach/16, 0),
		High:         sourceOffsets.high + min(t.reach, math.MaxInt64-sourceOffsets.high),
		LogPartition: partition,
		First:        offset,
		Last:         offset + t.length - 1,
	}

	t.spans = append(t.spans[max(len(t.spans)-maxOpenSpans+1, 0):],
		openSpan{Span: s, used: sourceOffsets, openedAt: now})
	return &s
}
