package batch

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
	"github.com/ackproxy/ackproxy/policy"
)

func liveBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties pools
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Several connections read batches above the limit. Only the record that is too large by itself is not available.
func TestLargeBatches(t *testing.T) {
	const limit, huge = 8 << 20, 20
	SetLimit(limit)
	defer SetLimit(MaxSize)

	for name, c := range codecs {
		if name == "none" {
			continue
		}

		var records []policy.Record
		for i := range int64(30) {
			records = append(records, policy.Record{Offset: 2 * i, Value: bytes.Repeat([]byte{byte(i)}, 100_000)})
		}

		if name != "snappy" { // its only block must fit
			records[huge].Value = make([]byte, limit+1)
		}

		raw := encode(0, c.attribute, c.compress, records...)
		before := liveBytes()
		sets := make([]*Set, 6)
		var readers sync.WaitGroup
		for i := range sets {
			sets[i] = Open(raw)
			readers.Go(func() {
				for _, n := range []int{0, 9, 10, 19, huge, 29, 3} {
					want := records[n]
					got, err := sets[i].Record(want.Offset, always)
					if tooLarge := len(want.Value) > limit; tooLarge != errors.Is(err, decompress.ErrTooLarge) ||
						!tooLarge && !bytes.Equal(got.Value, want.Value) {
						t.Errorf("%s, record %d: got %d bytes, %v, want its value, or ErrTooLarge above the limit",
							name, n, len(got.Value), err)
					}
				}

				if _, err := sets[i].Record(21, always); !errors.Is(err, ErrNoRecord) {
					t.Errorf("%s, offset without a record: got %v, want ErrNoRecord", name, err)
				}
			})
		}

		readers.Wait()
		if kept := liveBytes() - before; kept > limit*3/2 {
			t.Errorf("%s: got %d retained bytes, want at most %d", name, kept, limit*3/2)
		}

		runtime.KeepAlive(sets)
		runtime.KeepAlive(records)
	}
}

// Readers that do not fit into the budget together must not take much longer than those that do.
func BenchmarkConcurrentLargeBatches(b *testing.B) {
	defer SetLimit(MaxSize)
	var records []policy.Record
	for i := range int64(600) {
		records = append(records, policy.Record{Offset: i, Value: make([]byte, 100_000)})
	}

	raw := encode(0, codecs["gzip"].attribute, codecs["gzip"].compress, records...)
	for _, mib := range []int64{128, 8} {
		b.Run(fmt.Sprint(mib, "MiB"), func(b *testing.B) {
			SetLimit(mib << 20)
			for b.Loop() {
				var readers sync.WaitGroup
				for range 8 {
					readers.Go(func() {
						set := Open(raw)
						for _, r := range records {
							if _, err := set.Record(r.Offset, always); err != nil {
								b.Error(err)
							}
						}
					})
				}

				readers.Wait()
			}
		})
	}
}
