package leases

import (
	"math"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// BenchmarkRound measures the additional cost of one fetch and its acknowledgement.
func BenchmarkRound(b *testing.B) {
	s := New(0, nil)
	m := s.Connection().Member([]byte("group"), []byte("member"))
	var found []policy.Held
	var a FetchResult
	var topics codec.Array[codec.AckTopic]
	topics.Append(acknowledges(at, 0, math.MaxInt64))
	o := accepts(time.Now(), 0, math.MaxInt64)
	b.ReportAllocs()

	for i := int64(0); b.Loop(); i += 100 {
		a.Reset(alice, time.Now())
		a.Lock = time.Minute
		a.BeginPartition(at, nil)
		a.AddRange(Range{i, i + 99, 1})
		m.RecordDeliveries(&a)
		found = m.Held(found[:0], topics)
		o.Request.Received = time.Now()
		m.Settle(o)
	}

	if len(found) != 1 {
		b.Fatalf("held: got %+v, want one element", found)
	}
}

// BenchmarkRecords measures the same when records are kept, 100 KiB at a time.
func BenchmarkRecords(b *testing.B) {
	s := New(64<<20, nil)
	m := s.Connection().Member([]byte("group"), []byte("member"))
	p := records(0, 99, 1<<10)
	b.ReportAllocs()

	for b.Loop() {
		now := time.Now()
		m.RecordDeliveries(&FetchResult{
			Client:     alice,
			At:         now,
			Lock:       time.Minute,
			Partitions: []Delivery{{Partition: at, Ranges: []Range{{0, 99, 1}}, Records: p}},
		})
		m.Settle(accepts(now, 0, 99))
	}
}
