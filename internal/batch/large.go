package batch

import (
	"errors"
	"slices"
	"sync"
	"weak"

	"github.com/ackproxy/ackproxy/internal/decompress"
)

// large has the batches that are being read in parts. Each keeps its decoder, or its next part would begin at the start again.
// Only one is decompressed at a time, and together they keep half of Limit, however many connections there are.
var large largeBatches

type largeBatches struct {
	mu     sync.Mutex   // also for lazy.parts
	recent []largeBatch // the least recently used comes first
}

type largeBatch struct {
	batch weak.Pointer[lazy] // weak, because nobody says when a Set is dropped
	bytes int
}

// part returns a part that covers a relative offset. The caller holds b.mu.
func (l *largeBatches) part(b *lazy, delta int64) (o *opened, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	limits := current.Load()
	p := b.parts
	b.parts = nil
	if p == nil || delta < p.next {
		p, err = b.newParts(limits.batch, limits.record)
		if err != nil {
			return nil, err
		}
	}
	p.latest = nil
	l.count(b, p.memory, limits.batch/2)
	o, err = p.read(delta, nil)
	if err != nil && !errors.Is(err, decompress.ErrTooLarge) { // the records after a large one can still be read
		b.err = err
		return nil, err
	}
	b.parts = p
	if err == nil {
		p.latest = o // a caller that has waited for memory asks for the same record again
		l.count(b, p.memory+o.size(b.raw), limits.batch/2)
	}
	return o, err
}

// count notes the memory of a batch, and takes it from the others until all fit.
func (l *largeBatches) count(b *lazy, bytes, budget int) {
	own := weak.Make(b)
	l.recent = slices.DeleteFunc(l.recent, func(one largeBatch) bool { return one.batch == own })
	total := bytes
	for _, one := range l.recent {
		total += one.bytes
	}
	for len(l.recent) > 0 && total > budget {
		if oldest := l.recent[0].batch.Value(); oldest != nil {
			oldest.parts = nil
		}
		total -= l.recent[0].bytes
		l.recent = l.recent[1:]
	}
	l.recent = append(l.recent, largeBatch{own, bytes})
}
