package batch

import (
	"errors"
	"slices"
	"sync"
	"time"
	"weak"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
)

// sharedLargeBatches has the batches that are being read in parts. Each keeps its decoder, or its next part would begin
// at the start again. Only one is decompressed at a time, and together they keep half of Limit, however many
// connections there are.
var sharedLargeBatches largeBatches

type largeBatches struct {
	mu     sync.Mutex   // also for lazyBatch.parts
	recent []largeBatch // the least recently used comes first
}

type largeBatch struct {
	batch  weak.Pointer[lazyBatch] // weak, because nobody says when a Set is dropped
	bytes  int
	usedAt time.Time // long ago once its last part is read
}

// Readers take turns if their decoders do not fit together. Otherwise each part would cost another reader its decoder.
const (
	idleAfter   = 50 * time.Millisecond
	maxTurnWait = 2 * time.Second
)

// readPartAt returns a part that covers a relative offset. The caller holds b.mu.
func (l *largeBatches) readPartAt(b *lazyBatch, offsetDelta int64) (o *decodedBatch, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	limits := currentLimits.Load()
	p := b.parts
	b.parts = nil

	if p == nil || offsetDelta < p.nextDelta {
		p, err = b.newParts(limits.batch, limits.record)
		if err != nil {
			return nil, err
		}
		l.untrackBatch(b)
		l.awaitMemoryBudget(limits.batch/2 - p.decoderBytes - partSize)
	}

	p.latest = nil
	tracked := largeBatch{batch: weak.Make(b), bytes: p.decoderBytes}
	l.trackAndEvictToFit(tracked, limits.batch/2)
	began := time.Now()
	o, err = p.readPart(offsetDelta, nil)

	for i := range l.recent { // the others were not idle, but locked out
		l.recent[i].usedAt = l.recent[i].usedAt.Add(time.Since(began))
	}

	if err != nil && !errors.Is(err, decompress.ErrTooLarge) { // the records after a large one can still be read
		b.err = err
		return nil, err
	}

	b.parts = p
	if err == nil {
		p.latest = o // a caller that has waited for memory asks for the same record again
		tracked.bytes += o.extraMemoryBytes(b.raw)
		if o.to < b.last-b.first {
			tracked.usedAt = time.Now()
		}
		l.trackAndEvictToFit(tracked, limits.batch/2)
	}
	return o, err
}

// awaitMemoryBudget waits until the batches in use take no more than budget bytes. It releases the lock meanwhile.
func (l *largeBatches) awaitMemoryBudget(budget int) {
	for began := time.Now(); time.Since(began) < maxTurnWait; {
		busy := 0
		for _, one := range l.recent {
			if time.Since(one.usedAt) < idleAfter {
				busy += one.bytes
			}
		}

		if busy <= max(budget, 0) {
			return
		}
		l.mu.Unlock()

		time.Sleep(idleAfter / 4)
		l.mu.Lock()
	}
}

func (l *largeBatches) untrackBatch(b *lazyBatch) {
	l.recent = slices.DeleteFunc(l.recent, func(one largeBatch) bool { return one.batch.Value() == b })
}

// trackAndEvictToFit records the memory of a batch, and evicts the decoders of the others until all fit in the budget.
func (l *largeBatches) trackAndEvictToFit(tracked largeBatch, budget int) {
	l.untrackBatch(tracked.batch.Value())
	total := tracked.bytes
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
	l.recent = append(l.recent, tracked)
}
