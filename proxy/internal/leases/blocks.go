package leases

import (
	"math/bits"
	"sync"
)

// Pooled blocks have eight sizes for each power of two, so at most an eighth of a block is unused.
const (
	stepBits   = 3
	leastBlock = 1 << 7
	mostBits   = 20 // larger blocks are left to the garbage collector
)

// block is the memory for the record batches of a blob.
type block struct{ bytes []byte }

// blocks has a pool for each size. Most records are acknowledged soon, so without a pool each answer would quickly become
// garbage.
var blocks [(mostBits + 1) << stepBits]sync.Pool

// poolOf returns the pool for n bytes, and the size of its blocks. Above the largest size, it returns nil and n.
func poolOf(n int) (pool *sync.Pool, size int) {
	if n > 1<<mostBits {
		return nil, n
	}
	last := max(n, leastBlock) - 1
	shift := bits.Len(uint(last)) - 1 - stepBits
	steps := last >> shift
	return &blocks[shift<<stepBits+steps], (steps + 1) << shift
}

// newBlock returns an empty block with room for n bytes.
func newBlock(n int) *block {
	pool, size := poolOf(n)
	if pool != nil {
		if b, ok := pool.Get().(*block); ok {
			return b
		}
	}
	return &block{bytes: make([]byte, 0, size)}
}

// free ends the use of a block.
func (b *block) free() {
	pool, _ := poolOf(cap(b.bytes))
	if pool != nil {
		b.bytes = b.bytes[:0]
		pool.Put(b)
	}
}
