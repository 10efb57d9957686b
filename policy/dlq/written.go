package dlq

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/ranges"
)

const (
	// writtenRanges limits writtenLetters. What it forgets can get a second dead letter, or be counted as lost.
	writtenRanges = 50_000
	// retryTime is how long a withheld acknowledgement may take to come again. After that, the group may have been reset.
	retryTime = 2 * time.Minute
)

// writtenLetters knows which records have a durable dead letter. It keeps ranges, so the size of a batch does not matter.
type writtenLetters struct {
	mu         sync.Mutex
	partitions *simplelru.LRU[sharePartition, *ranges.Map[writtenLetter]]
	size       int // ranges in all partitions
}

type writtenLetter struct {
	exists bool

	// These are set if the acknowledgement was not forwarded, because other records had no dead letter.
	principal string // rules may choose the topic by it
	count     int16
	until     time.Time
}

func newWrittenLetters() *writtenLetters {
	w := &writtenLetters{}
	forget := func(_ sharePartition, m *ranges.Map[writtenLetter]) { w.size -= m.Len() }
	w.partitions, _ = simplelru.NewLRU(writtenRanges, forget) // fails only for sizes below 1
	return w
}

func (w *writtenLetters) set(at sharePartition, it *item, l writtenLetter) {
	if it.last() == math.MaxInt64 { // no log has this offset, and ranges count beyond their end
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	m, known := w.partitions.Get(at)
	if !known {
		m = new(ranges.Map[writtenLetter])
		w.partitions.Add(at, m)
	}
	w.size -= m.Len()
	m.Set(it.offset, it.last(), l)
	if m.Len() > writtenRanges/2 {
		m.DropLowerHalf()
	}
	w.size += m.Len()
	for w.size > writtenRanges {
		w.partitions.RemoveOldest()
	}
}

// within returns what is known about the offsets from first to last.
func (w *writtenLetters) within(at sharePartition, first, last int64) []ranges.Run[writtenLetter] {
	w.mu.Lock()
	defer w.mu.Unlock()
	m, known := w.partitions.Get(at)
	if !known || last == math.MaxInt64 {
		return []ranges.Run[writtenLetter]{{First: first, Last: last}}
	}
	return slices.Collect(m.Within(first, last))
}

// expectRetry notes the dead letters of a partition whose acknowledgements are not forwarded.
func (w *work) expectRetry(p *part) {
	l := writtenLetter{exists: true, principal: w.request.Principal.Name, until: w.began.Add(retryTime)}
	for _, it := range p.items {
		if it.durable() {
			l.count = it.count
			w.policy.written.set(w.partition(p), it, l)
		}
	}
}

// skipWritten removes the offsets that expectRetry has noted. Otherwise each attempt would spend its time on the same ones.
func (w *work) skipWritten() {
	for i := range w.parts {
		p := &w.parts[i]
		var rest []*item
		for _, it := range p.items {
			for _, r := range w.policy.written.within(w.partition(p), it.offset, it.last()) {
				l := r.Value
				if !w.began.Before(l.until) || l.principal != w.request.Principal.Name || it.count < l.count {
					rest = append(rest, it.slice(r.First, r.Last))
				}
			}
		}
		p.items = rest
	}
	w.parts = slices.DeleteFunc(w.parts, func(p part) bool { return !p.over && len(p.items)+len(p.unseen) == 0 })
}
