package leases

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// records returns uncompressed batches with one record each. The value of a record is its offset followed by padding.
// The checksums are valid.
func records(first, last int64, padding int) (p []byte) {
	for o := first; o <= last; o++ {
		r := kmsg.Record{Value: []byte(fmt.Sprint(o, strings.Repeat(" ", padding)))}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b := kmsg.RecordBatch{FirstOffset: o, Magic: 2, NumRecords: 1, Records: r.AppendTo(nil)}
		b.Length = int32(len(b.AppendTo(nil)) - 12)
		p = append(p, seal(b.AppendTo(nil))...)
	}
	return p
}

// seal sets the checksum of a batch.
func seal(p []byte) []byte {
	binary.BigEndian.PutUint32(p[17:], crc32.Checksum(p[21:], crc32.MakeTable(crc32.Castagnoli)))
	return p
}

// clock gives the tracker a clock that the test controls.
func clock(s *Tracker) *time.Time {
	now := time.Now()
	s.now = func() time.Time { return now }
	return &now
}

var alice = &policy.Client{Conn: &policy.Conn{ID: "c-1"}, Principal: policy.Principal{Name: "User:alice"}}

func answer(now time.Time, delivery ...Delivery) *FetchResult {
	return &FetchResult{Client: alice, At: now, Lock: 30 * time.Second, Partitions: delivery}
}

func accepts(received time.Time, first, last int64) *policy.Outcome {
	return &policy.Outcome{
		Request: policy.Request{Carrier: policy.ShareAcknowledge, SessionEpoch: 1, Received: received},
		Reply:   policy.Reply{Partitions: []policy.PartitionResult{{TopicID: at.Topic, Partition: at.Index}}},
		Decision: &policy.Decision{Partitions: []policy.Decided{
			{
				TopicID: at.Topic,
				Index:   at.Index,
				Pieces:  []policy.Piece{{First: first, Last: last, Forwarded: policy.Accept}},
			},
		}},
	}
}

// finds checks which offsets have their records.
func finds(t *testing.T, m *Member, kept map[int64]bool) {
	t.Helper()
	for o, want := range kept {
		r, err := m.Record(at.Topic, at.Index, o)
		if want && (err != nil || strings.TrimSpace(string(r.Value)) != fmt.Sprint(o)) ||
			!want && !errors.Is(err, policy.ErrNotKept) {
			t.Errorf("record %d: got %q, %v, want cached = %v", o, r.Value, err, want)
		}
	}
}

func TestRecordsAreFreed(t *testing.T) {
	s := New(1<<20, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{10, 19, 1}}, records(5, 24, 10)}))

	// records that were sent but not acquired are not kept
	finds(t, m, map[int64]bool{9: false, 10: true, 15: true, 19: true, 20: false})
	_, whole := s.Size()
	*now = now.Add(time.Second)
	m.Settle(accepts(*now, 12, 15))
	finds(t, m, map[int64]bool{11: true, 12: false, 15: false, 16: true})

	if _, n := s.Size(); n < whole {
		t.Errorf("cached bytes: got %d, want still %d, because batches are freed together", n, whole)
	}

	m.Settle(accepts(*now, 0, math.MaxInt64))
	finds(t, m, map[int64]bool{11: false, 16: false})
	if spans, n := s.Size(); spans != 0 || n != 0 {
		t.Errorf("got %d spans and %d bytes, want none", spans, n)
	}

	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{10, 19, 1}}, records(10, 19, 10)}))
	*now = now.Add(30*time.Second + expiredLeaseRetention)
	finds(t, m, map[int64]bool{10: true})
	*now = now.Add(time.Second)
	finds(t, m, map[int64]bool{10: false})

	if a := held(m, at, 0, 100); len(a) != 0 {
		t.Errorf("held long after the lock's end: got %v, want nothing", a)
	}

	s.Sweep()
	if spans, n := s.Size(); spans != 0 || n != 0 {
		t.Errorf("after the sweep: got %d spans and %d bytes, want none", spans, n)
	}
}

// TestRecordsStayWithinTheirBound: the least recently used records are dropped first, and records that are too large
// are not kept. The leases stay.
func TestRecordsStayWithinTheirBound(t *testing.T) {
	s := New(4300, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	for i := range int64(4) {
		m.RecordDeliveries(answer(*now, Delivery{at, []Range{{i, i, 1}}, records(i, i, 1000)}))
		if i > 0 {
			finds(t, m, map[int64]bool{0: true})
		}
	}

	finds(t, m, map[int64]bool{0: true, 1: false, 2: true, 3: true})
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{9, 9, 1}}, records(9, 9, 4000)}))
	finds(t, m, map[int64]bool{0: true, 9: false})

	if spans, n := s.Size(); spans != 5 || n > 4300 {
		t.Errorf("got %d spans and %d bytes, want 5 and at most 4300", spans, n)
	}
	if New(0, nil).KeepsRecords() || !s.KeepsRecords() {
		t.Error("KeepsRecords() must be true exactly for a tracker with a limit above 0")
	}
}

// TestBounds: with too many partitions and ranges, the tracker forgets some, and its counts stay correct.
func TestBounds(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	many := make([]Range, MaxRanges)
	for i := range many {
		many[i] = Range{int64(2 * i), int64(2 * i), 1}
	}

	m := s.Connection().Member([]byte("g"), []byte("m"))
	for i := range int32(maxSpans/MaxRanges + 2) {
		m.RecordDeliveries(answer(*now, Delivery{policy.PartitionID{Index: i}, many, nil}))
	}

	if spans, _ := s.Size(); spans != maxSpans {
		t.Errorf("spans: got %d, want %d", spans, maxSpans)
	}
	if a := held(m, policy.PartitionID{Index: 1}, 0, 100); len(a) != 0 {
		t.Errorf("the oldest partition is still known: %v", a)
	}

	last := policy.PartitionID{Index: maxSpans/MaxRanges + 1}
	m.RecordDeliveries(answer(*now, Delivery{last, []Range{{1 << 40, 1 << 40, 1}}, nil}))
	if a := held(m, last, 0, math.MaxInt64); len(a) != MaxRanges || a[0].First != 2 {
		t.Errorf("got %d ranges from offset %d, want %d from 2", len(a), a[0].First, MaxRanges)
	}

	c := s.Connection()
	for i := range maxPartitions + 10 {
		c.Member([]byte("others"), fmt.Append(nil, i)).
			RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, nil}))
	}

	if s.total.partitions.Load() != maxPartitions || len(c.members) != maxPartitions {
		t.Errorf("got %d partitions and %d members, want maxPartitions of each",
			s.total.partitions.Load(), len(c.members))
	}

	for _, names := range [][2][]byte{
		{nil, []byte("m")},
		{[]byte("g"), nil},
		{make([]byte, maxMemberKeyBytes), []byte("m")},
	} {
		if c.Member(names[0], names[1]) != nil {
			t.Errorf("got a member for names of %d and %d bytes, want nil", len(names[0]), len(names[1]))
		}
	}
}

// TestPrincipalsDoNotAffectEachOther: no principal can push out the leases of another one.
func TestPrincipalsDoNotAffectEachOther(t *testing.T) {
	s := New(100<<10, nil)
	now := clock(s)
	deliver := func(who string, c *Connection, d Delivery) {
		a := answer(*now, d)
		a.Client = &policy.Client{Principal: policy.Principal{Name: who}}
		c.Member([]byte("g"), []byte("m")).RecordDeliveries(a)
	}

	honest, greedy := s.Connection(), s.Connection()
	deliver("User:honest", honest, Delivery{at, []Range{{0, 9, 1}}, records(0, 9, 10)})
	many := make([]Range, MaxRanges)
	for i := range many {
		many[i] = Range{int64(2 * i), int64(2 * i), 1}
	}

	for i := range int32(2 * maxSpans / MaxRanges) {
		deliver("User:greedy", greedy, Delivery{policy.PartitionID{Index: i}, many, records(0, 0, 10<<10)})
	}

	m := honest.Member([]byte("g"), []byte("m"))
	if a := held(m, at, 0, 9); len(a) != 1 {
		t.Errorf("held by the honest principal: got %v, want one range", a)
	}

	finds(t, m, map[int64]bool{0: true, 9: true})
	if spans, bytes := s.Size(); spans > maxSpans || bytes > 100<<10 {
		t.Errorf("got %d spans and %d bytes, want at most maxSpans and 100 KiB", spans, bytes)
	}

	honest.End(policy.ConnectionClosed, nil)
	greedy.End(policy.ConnectionClosed, nil)
	if spans, bytes := s.Size(); spans != 0 || bytes != 0 || s.total.partitions.Load() != 0 || len(s.owners) != 0 {
		t.Errorf("after the connections' ends: got %d spans, %d bytes, %d partitions and %d owners, want none",
			spans, bytes, s.total.partitions.Load(), len(s.owners))
	}
}

// TestLeasesBelongToTheConnection: a client that uses another member's name on its own connection has none of that
// member's leases, and cannot end them.
func TestLeasesBelongToTheConnection(t *testing.T) {
	s := New(1<<20, nil)
	now := clock(s)
	own, other := s.Connection(), s.Connection()
	early := own.Member([]byte("g"), []byte("m")) // before the member holds anything
	own.Member([]byte("g"), []byte("m")).
		RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, records(0, 9, 10)}))

	stranger := other.Member([]byte("g"), []byte("m"))
	if a := held(stranger, at, 0, 9); len(a) != 0 {
		t.Errorf("held on another connection: got %v, want nothing", a)
	}

	finds(t, stranger, map[int64]bool{3: false})
	stranger.Settle(accepts(now.Add(time.Second), 0, 9))
	other.End(policy.ConnectionClosed, nil)

	if a := held(early, at, 3, 4); len(a) != 1 || a[0].First != 3 || a[0].Last != 4 {
		t.Errorf("held on the same connection: got %v, want offsets 3 to 4", a)
	}

	own.End(policy.ConnectionClosed, nil)
	if spans, _ := s.Size(); spans != 0 {
		t.Errorf("%d spans after the connection's end", spans)
	}
}

// TestLapses: each lease that ends without an acknowledgement is reported once, with the reason.
func TestLapses(t *testing.T) {
	var told []string
	s := New(0, func(l *policy.Lapse) {
		if l.Client != alice {
			t.Errorf("client of the lapse: got %+v, want alice", l.Client)
		}
		for _, a := range l.Acquired {
			told = append(told,
				fmt.Sprintf("%s/%s %d: %d to %d, %d", l.Group, l.Member, l.Partition, a.First, a.Last, l.Why))
		}
	})

	now := clock(s)
	c := s.Connection()
	m := c.Member([]byte("g"), []byte("m"))
	step := func(what string, want ...string) {
		t.Helper()
		if s.Sweep(); !slices.Equal(told, want) {
			t.Errorf("%s: told of %q, want %q", what, told, want)
		}
		told = nil
	}

	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, nil}))
	*now = now.Add(10 * time.Second)
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{10, 19, 1}}, nil}))
	m.Settle(accepts(*now, 0, 4))
	*now = now.Add(20*time.Second + lapseGracePeriod - 1)
	step("an answer may be under way")
	*now = now.Add(1)
	step("a lock has run out", "g/m 3: 5 to 9, 0")
	step("once")
	close := accepts(*now, 10, 14)
	close.Request.SessionEpoch = -1
	m.Settle(close)
	step("the session is closed", "g/m 3: 15 to 19, 1")
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{20, 29, 1}}, nil}))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{18, 21, 2}, {25, 25, 2}, {28, 40, 2}}, nil}))
	step("some come again", "g/m 3: 20 to 21, 4", "g/m 3: 25 to 25, 4", "g/m 3: 28 to 29, 4")
	m.Settle(accepts(*now, 0, 27))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{20, 27, 3}}, nil}))
	step("what was released comes again")
	m.Settle(accepts(*now, 20, 27))
	c.End(policy.ProxyStopped, nil)
	step("the connection is closed", "g/m 3: 28 to 40, 3")
}

// TestLapsesWaitForAnswers: a broker may answer an acknowledgement long after the lock has run out. Only the response
// decides whether the lease has lapsed.
func TestLapsesWaitForAnswers(t *testing.T) {
	for code, want := range map[int16]int{0: 5, 121: 10} {
		told := 0
		s := New(0, func(l *policy.Lapse) {
			for _, a := range l.Acquired {
				told += int(a.Last - a.First + 1)
			}
		})

		now := clock(s)
		m := s.Connection().Member([]byte("g"), []byte("m"))
		m.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, nil}))
		var topics codec.Array[codec.AckTopic]
		topics.Append(acknowledges(at, 0, 4))
		o := accepts(*now, 0, 4)
		o.Request.Held = m.Held(nil, topics)

		for range 3 {
			*now = now.Add(time.Minute)
			if s.Sweep(); told > 0 {
				t.Errorf("%d records have lapsed before the answer", told)
			}
		}

		o.Reply.Partitions[0].ErrorCode = code
		m.Settle(o)
		if s.Sweep(); told != want {
			t.Errorf("%d records have lapsed after answer %d, want %d", told, code, want)
		}
	}
}

// TestForwarded: the type of a forwarded acknowledgement is known until the broker has accepted it. Then the lease
// ends.
func TestForwarded(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}}, nil}))
	o := accepts(*now, 3, 5)
	o.Decision.Partitions[0].Pieces[0].Forwarded = policy.Reject
	m.RecordForwarded(o.Decision)
	o.Reply.Partitions[0].ErrorCode = 123
	m.Settle(o)

	if a := held(m, at, 0, 9); len(a) != 3 || a[0].Forwarded != 0 || a[1].Forwarded != policy.Reject ||
		a[1].First != 3 || a[1].Last != 5 {
		t.Errorf("held after a refusal: got %+v, want 3 ranges, with 3 to 5 forwarded as Reject", a)
	}

	o.Reply.Partitions[0].ErrorCode = 0
	m.Settle(o)
	if a := held(m, at, 0, 9); len(a) != 2 {
		t.Errorf("held after the success: got %+v, want 2 ranges", a)
	}
}

// TestHeldOnce: a partition that a request names several times appears once, with everything that any of its entries
// needs.
func TestHeldOnce(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	m.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 9, 1}, {20, 29, 2}}, nil}))

	var topics codec.Array[codec.AckTopic]
	for _, offset := range []int64{3, 25, 3, 25} {
		topics.Append(acknowledges(at, offset, offset))
	}

	got := m.Held(nil, topics)
	if len(got) != 1 || len(got[0].Acquired) != 2 || got[0].Acquired[1].Last != 29 ||
		got[0].Acquired[1].DeliveryCount != 2 {
		t.Errorf("Held() = %+v, want one partition with 2 ranges, the second ending at 29 with count 2", got)
	}
}

// held returns what m holds in a range of offsets.
func held(m *Member, at policy.PartitionID, first, last int64) []policy.Acquisition {
	var topics codec.Array[codec.AckTopic]
	topics.Append(acknowledges(at, first, last))
	all := m.Held(nil, topics)
	// ends the request, so that no response is expected
	m.Settle(&policy.Outcome{Request: policy.Request{Held: all}, Reply: policy.Reply{State: policy.Lost}})
	if len(all) > 0 {
		return all[0].Acquired
	}
	return nil
}

func acknowledges(at policy.PartitionID, first, last int64) codec.AckTopic {
	p := codec.AckPartition{PartitionIndex: at.Index}
	p.Batches.Append(codec.AckBatch{FirstOffset: first, LastOffset: last, Types: []byte{1}})
	topic := codec.AckTopic{TopicID: at.Topic}
	topic.Partitions.Append(p)
	return topic
}

// TestGroupsAndMembersDoNotMix: two members are different even if group and member id together give the same text.
func TestGroupsAndMembersDoNotMix(t *testing.T) {
	c := New(0, nil).Connection()
	c.Member([]byte("ab"), []byte("c")).RecordDeliveries(answer(time.Now(), Delivery{at, []Range{{0, 9, 1}}, nil}))
	if a := held(c.Member([]byte("a"), []byte("bc")), at, 0, 9); len(a) != 0 {
		t.Errorf("held by another group: got %v, want nothing", a)
	}
}

// TestDense: an offset is known to have a record only if the batch headers say so.
func TestDense(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	m := s.Connection().Member([]byte("g"), []byte("m"))
	hole := slices.Concat(records(0, 3, 0), records(5, 9, 0))
	control := records(5, 5, 0)
	control[22] |= 1 << 5

	marked := slices.Concat(records(0, 4, 0), seal(control), records(6, 9, 0))
	for _, c := range []struct {
		records []byte
		dense   bool
	}{
		{records(0, 20, 0), true},
		{records(3, 7, 0), true},
		{records(4, 20, 0), false},
		{records(0, 6, 0), false},
		{hole, false},
		{marked, false},
		{nil, false},
	} {
		m.RecordDeliveries(answer(*now, Delivery{at, []Range{{3, 7, 1}}, c.records}))
		if a := held(m, at, 0, 100); len(a) != 1 || a[0].Dense != c.dense {
			t.Errorf("held: got %+v, want one range with Dense = %v", a, c.dense)
		}
	}
}
