package leases

import (
	"math/bits"
	"slices"
	"sync"
	"weak"
)

// Pooled blocks have eight sizes for each power of two, so at most an eighth of a block is unused.
const (
	stepBits      = 3
	minBlockBytes = 1 << 7
	maxPooledBits = 20 // larger blocks go to largeBlocks
)

// block is the memory for the record batches of a blob.
type block struct{ bytes []byte }

// blockPools has a pool for each size. Most records are acknowledged soon, so without a pool each response would
// quickly become garbage.
var blockPools [(maxPooledBits + 1) << stepBits]sync.Pool

// blockPoolForSize returns the pool for n bytes, and the size of its blocks. Above the largest size, it returns nil and
// n.
func blockPoolForSize(n int) (pool *sync.Pool, size int) {
	if n > 1<<maxPooledBits {
		return nil, n
	}
	last := max(n, minBlockBytes) - 1
	shift := bits.Len(uint(last)) - 1 - stepBits
	steps := last >> shift
	return &blockPools[shift<<stepBits+steps], (steps + 1) << shift
}

// newBlock returns an empty block with room for n bytes. It reuses no large block above maxBytes.
func newBlock(n int, maxBytes int64) *block {
	pool, size := blockPoolForSize(n)
	if pool != nil {
		if b, ok := pool.Get().(*block); ok {
			return b
		}
	} else if b := largeBlocks.takeFittingBlock(n, min(int64(n+n/8), maxBytes)); b != nil {
		return b
	}
	return &block{bytes: make([]byte, 0, size)}
}

// returnToPool ends the use of a block.
func (b *block) returnToPool() {
	b.bytes = b.bytes[:0]
	if pool, _ := blockPoolForSize(cap(b.bytes)); pool != nil {
		pool.Put(b)
	} else {
		largeBlocks.put(b)
	}
}

var largeBlocks weakBlocks

// weakBlocks has the latest free blocks. No budget counts them, so they last only until the next garbage collection.
type weakBlocks struct {
	mu   sync.Mutex
	free []weakBlock
}

// weakBlock has the size beside the pointer, because reading a weak pointer keeps its block for another collection.
type weakBlock struct {
	pointer weak.Pointer[block]
	size    int
}

func (w *weakBlocks) put(b *block) {
	const maxBlocks = 16
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.free) == maxBlocks {
		w.free = slices.Delete(w.free, 0, 1)
	}
	w.free = append(w.free, weakBlock{pointer: weak.Make(b), size: cap(b.bytes)})
}

// takeFittingBlock returns a block whose size is within the limits, or nil.
func (w *weakBlocks) takeFittingBlock(minBytes int, maxBytes int64) *block {
	w.mu.Lock()
	defer w.mu.Unlock()

	for i, free := range slices.Backward(w.free) {
		if free.size < minBytes || int64(free.size) > maxBytes {
			continue
		}
		if b := free.pointer.Value(); b != nil {
			w.free = slices.Delete(w.free, i, i+1)
			return b
		}
	}
	return nil
}
