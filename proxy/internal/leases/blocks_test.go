package leases

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// TestBlocksAreNotSharedWithReaders: the memory of released records is reused. That must not change records while they
// are read, or after they were returned.
func TestBlocksAreNotSharedWithReaders(t *testing.T) {
	const rounds, width, readers = 200, 40, 3
	s := New(256<<10, nil)
	var all sync.WaitGroup
	for i := range 3 {
		all.Go(func() {
			m := s.Connection().Member([]byte("g"), fmt.Append(nil, i))
			for round := range int64(rounds) {
				first, last := round*width, round*width+width-1
				m.RecordDeliveries(answer(time.Now(), Delivery{
					Partition: at,
					Ranges:    []Range{{First: first, Last: last, Count: 1}},
					Records:   records(first, last, 1<<10),
				}))

				var reading sync.WaitGroup
				for range readers {
					reading.Go(func() { readAll(t, m, first, last) })
				}

				m.Settle(accepts(time.Now(), first, last))
				reading.Wait()
			}
		})
	}

	all.Wait()
}

// readAll reads records as long as they are available, and checks them after all were read.
func readAll(t *testing.T, m *Member, first, last int64) {
	var got []policy.Record
	for o := first; o <= last; o++ {
		r, err := m.Record(at.Topic, at.Index, o)
		if errors.Is(err, policy.ErrNotKept) {
			continue
		}
		if err != nil {
			t.Errorf("offset %d: %v", o, err)
			return
		}
		got = append(got, r)
	}

	for _, r := range got {
		if want := fmt.Sprint(r.Offset, strings.Repeat(" ", 1<<10)); string(r.Value) != want {
			t.Errorf("value at offset %d: got %.20q, want %.20q", r.Offset, r.Value, want)
		}
	}
}

// TestBlockSizes: a block has room for what was asked, wastes little, and returns to the pool that it came from.
func TestBlockSizes(t *testing.T) {
	for n := 1; n <= 2<<maxPooledBits; n += 1 + n/100 {
		pool, size := blockPoolForSize(n)
		again, same := blockPoolForSize(size)
		if size < n || size > max(minBlockBytes, n+n/8) || again != pool || same != size {
			t.Fatalf("%d bytes get a block of %d, which returns to those of %d", n, size, same)
		}
	}
}

func TestLargeBlockIsReusedOnceAndOnlyIfItFits(t *testing.T) {
	const size = 4 << maxPooledBits
	var pool weakBlocks
	free := &block{bytes: make([]byte, 0, size)}
	pool.put(free)
	if pool.takeFittingBlock(size+1, 2*size) != nil || pool.takeFittingBlock(size/2, size-1) != nil {
		t.Error("got a block that is too small or too large, want none")
	}
	if first, second := pool.takeFittingBlock(size-1, size),
		pool.takeFittingBlock(size-1, size); first != free || second != nil {
		t.Errorf("got the blocks %p and %p, want %p and none", first, second, free)
	}
}
