package batch

import (
	"errors"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
)

// large has the batches that are being read in parts. Each keeps its decoder, or its next part would begin at the start again.
// Only one is decompressed at a time, and together they keep half of Limit, however many connections there are.
var large largeBatches

type largeBatches struct {
	mu     sync.Mutex   // also for lazyBatch.parts
	recent []largeBatch // the least recently used comes first
}

type largeBatch struct {
	batch weak.Pointer[lazy] // weak, because nobody says when a Set is dropped
	bytes int
	used  time.Time // long ago once its last part is read
}

// Readers take turns if their decoders do not fit together. Otherwise each part would cost another reader its decoder.
const (
	idleAfter   = 50 * time.Millisecond
	longestTurn = 2 * time.Second
)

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
		l.forget(b)
		l.awaitTurn(limits.batch/2 - p.memory - partSize)
	}
	p.latest = nil
	own := largeBatch{batch: weak.Make(b), bytes: p.memory}
	l.count(own, limits.batch/2)
	began := time.Now()
	o, err = p.read(delta, nil)
	for i := range l.recent { // the others were not idle, but locked out
		l.recent[i].used = l.recent[i].used.Add(time.Since(began))
	}
	if err != nil && !errors.Is(err, decompress.ErrTooLarge) { // the records after a large one can still be read
		b.err = err
		return nil, err
	}
	b.parts = p
	if err == nil {
		p.latest = o // a caller that has waited for memory asks for the same record again
		own.bytes += o.size(b.raw)
		if o.to < b.last-b.first {
			own.used = time.Now()
		}
		l.count(own, limits.batch/2)
	}
	return o, err
}

// awaitTurn waits until the batches in use take no more than budget bytes. It releases the lock meanwhile.
func (l *largeBatches) awaitTurn(room int) {
	for began := time.Now(); time.Since(began) < longestTurn; {
		busy := 0
		for _, one := range l.recent {
			if time.Since(one.used) < idleAfter {
				busy += one.bytes
			}
		}
		if busy <= max(room, 0) {
			return
		}
		l.mu.Unlock()
		time.Sleep(idleAfter / 4)
		l.mu.Lock()
	}
}

func (l *largeBatches) forget(b *lazy) {
	l.recent = slices.DeleteFunc(l.recent, func(one largeBatch) bool { return one.batch.Value() == b })
}

// trackAndEvictToFit records the memory of a batch, and evicts the decoders of the others until all fit in the budget.
func (l *largeBatches) count(own largeBatch, budget int) {
	l.forget(own.batch.Value())
	total := own.bytes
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
	l.recent = append(l.recent, own)
}
