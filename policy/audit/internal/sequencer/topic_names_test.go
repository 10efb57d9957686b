package sequencer

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

func newUnnamed(entries int64, named map[codec.UUID]bool) *topicNameWaiters {
	lookup := &record.Lookup{TopicName: func(id codec.UUID) (string, bool) { return "orders", named[id] }}
	return &topicNameWaiters{lookup: lookup, expects: func(codec.UUID) bool {
		return true
	}, maxBytes: entries * journal.NewEntry(fair.Owner{}).MemorySize()}
}

// Whatever ends a wait, each record leaves once, and those of a connection leave in their order.
func TestConfirmedRecordsKeepTheirOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	named := map[codec.UUID]bool{}
	u := newUnnamed(40, named)
	now := time.Unix(0, 0)
	sent, got := map[string][]*journal.Entry{}, map[string][]*journal.Entry{}
	leave := func(records []waitingRecord) {
		for _, w := range records {
			got[w.entry.Owner.Connection] = append(got[w.entry.Owner.Connection], w.entry)
		}
	}

	for range 5000 {
		e := journal.NewEntry(fair.Owner{Connection: fmt.Sprint(random.IntN(8))})
		sent[e.Owner.Connection] = append(sent[e.Owner.Connection], e)
		r := &record.Record{Kind: record.KindLease}
		r.Lease.Topic = codec.UUID{byte(random.IntN(4))}

		if !u.deferIfNameMissing(e, r, nil, func() time.Time { return now }) {
			leave([]waitingRecord{{entry: e}})
		}

		if random.IntN(10) == 0 {
			named[codec.UUID{byte(random.IntN(4))}] = random.IntN(2) == 0
			now = now.Add(topicNameTimeout / 8)
			leave(u.releaseReady(now))
			if u.bytes > u.maxBytes {
				t.Fatalf("%d bytes wait, and the limit is %d", u.bytes, u.maxBytes)
			}
		}
	}

	leave(u.releaseAll())
	for connection, want := range sent {
		if !slices.Equal(got[connection], want) {
			t.Errorf("connection %s: got %d released records, want %d in their original order",
				connection, len(got[connection]), len(want))
		}
	}

	if u.count != 0 || u.bytes != 0 || len(u.queues) != 0 {
		t.Errorf("after releasing all: got %d records and %d bytes, want none", u.count, u.bytes)
	}
}

// BenchmarkNameNeverComes measures the time for a record, while busy connections fill all the room for waiting.
func BenchmarkNameNeverComes(b *testing.B) {
	for _, connections := range []int{1, 16, 256, 4096} {
		b.Run(fmt.Sprint(connections, " connections"), func(b *testing.B) {
			u := newUnnamed(3000, nil)
			entries := make([]*journal.Entry, connections)
			for i := range entries {
				entries[i] = journal.NewEntry(fair.Owner{Connection: fmt.Sprint(i)})
			}

			r := &record.Record{Kind: record.KindLease}
			now := time.Now()
			for i := 0; b.Loop(); i++ {
				u.deferIfNameMissing(entries[i%connections], r, nil, func() time.Time { return now })
				if i%maxBatchRecords == 0 {
					u.releaseReady(now)
				}
			}
		})
	}
}
