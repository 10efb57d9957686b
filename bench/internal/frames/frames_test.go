package frames

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

func TestPairsAreWholeFrames(t *testing.T) {
	for _, p := range All() {
		name := fmt.Sprintf("%s v%d", codec.Name(p.Key), p.Version)
		for what, f := range map[string][]byte{"opening": p.Opening.Bytes, "request": p.Request.Bytes, "response": p.Response.Bytes} {
			if got := binary.BigEndian.Uint32(f); int(got) != len(f)-4 {
				t.Errorf("%s, %s: size %d in %d bytes", name, what, got, len(f))
			}
		}
		q := kmsg.RequestForKey(p.Key)
		q.SetVersion(p.Version)
		checkBody(t, name+" request", p.Request.Bytes, bodyOf(p), q)
		checkBody(t, name+" opening", p.Opening.Bytes, bodyOf(p), q)
		a := kmsg.ResponseForKey(p.Key)
		a.SetVersion(p.Version)
		checkBody(t, name+" response", p.Response.Bytes, 4+4+1, a)
	}
}

type message interface {
	ReadFrom([]byte) error
	AppendTo([]byte) []byte
}

// checkBody decodes the body with kmsg, an independent implementation, and checks that encoding gives the same bytes.
func checkBody(t *testing.T, name string, frame []byte, at int, m message) {
	t.Helper()
	key := binary.BigEndian.Uint16(frame[4:])
	if err := m.ReadFrom(frame[at:]); err != nil {
		t.Errorf("%s (key %d): %v", name, key, err)
		return
	}
	if !bytes.Equal(m.AppendTo(nil), frame[at:]) {
		t.Errorf("%s does not encode back to itself", name)
	}
}

// bodyOf returns where the body of a request begins.
func bodyOf(p Pair) int { return 4 + 8 + 2 + int(p.Request.Bytes[13]) + 1 }

func TestSizes(t *testing.T) {
	java := built(t, Java, ShareVersion)
	for name, c := range map[string]struct {
		frame       Frame
		least, most int
	}{
		"a request of Java": {java.Request, 700, 1000},
		"an answer to Java": {java.Response, 24_000, 27_000},
		"a large answer":    {built(t, Member100K, ShareVersion).Response, 100 << 10, 105 << 10},
		"a Fetch answer":    {built(t, Fetch, ShareVersion).Response, 1 << 20, 1<<20 + 20<<10},
	} {
		if n := len(c.frame.Bytes); n < c.least || n > c.most {
			t.Errorf("%s has %d bytes", name, n)
		}
	}
}

func built(t *testing.T, k Kind, version int16) Pair {
	t.Helper()
	p, err := Build(k, version)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestRequestsCanBeToldApart: the broker stand-in sees only key, version and the length of the client id.
func TestRequestsCanBeToldApart(t *testing.T) {
	answers := map[[3]int][]byte{}
	for _, p := range All() {
		seen := [3]int{int(p.Key), int(p.Version), bodyOf(p)}
		if other, found := answers[seen]; found && !bytes.Equal(other, p.Response.Bytes) {
			t.Errorf("two answers for %v", seen)
		}
		answers[seen] = p.Response.Bytes
	}
}

// exchange returns the n-th answer to a member, and its next request.
func exchange(t *testing.T, kind Kind, member int, n int32) (*kmsg.ShareFetchResponse, *kmsg.ShareFetchRequest) {
	t.Helper()
	p := built(t, kind, ShareVersion)
	answer, request := bytes.Clone(p.Response.Bytes), bytes.Clone(p.Request.Bytes)
	p.Response.Stamp(answer, ID(member, n))
	p.Request.Stamp(request, ID(member, n+1))
	a, q := &kmsg.ShareFetchResponse{Version: p.Version}, &kmsg.ShareFetchRequest{Version: p.Version}
	checkBody(t, string(kind), answer, 4+4+1, a)
	checkBody(t, string(kind), request, bodyOf(p), q)
	return a, q
}

// TestMembersAcknowledgeWhatTheyGet: a request acknowledges exactly the offsets that the previous answer has delivered.
func TestMembersAcknowledgeWhatTheyGet(t *testing.T) {
	for kind, want := range map[Kind][4]int{ // offsets by type
		Member1: {accept: 1}, Member100: {accept: 99, reject: 1}, Member100K: {accept: 99, reject: 1}, Accept100: {accept: 100},
		Java: {gap: 24, accept: 190, reject: JavaRejects},
	} {
		a, q := exchange(t, kind, 29, 1000)
		var got [4]int
		for i, delivered := range a.Topics[0].Partitions {
			acknowledged, acquired := q.Topics[0].Partitions[i], delivered.AcquiredRecords[0]
			next := int64(binary.BigEndian.Uint64(delivered.Records))
			if next != acquired.FirstOffset || delivered.Partition != acknowledged.Partition {
				t.Errorf("%s: partition %d has records from %d for %+v", kind, delivered.Partition, next, acquired)
			}
			for _, b := range acknowledged.AcknowledgementBatches {
				if b.FirstOffset != next {
					t.Errorf("%s: a batch begins at %d, not %d", kind, b.FirstOffset, next)
				}
				for n := range int(b.LastOffset - b.FirstOffset + 1) {
					got[b.AcknowledgeTypes[n%len(b.AcknowledgeTypes)]]++
				}
				next = b.LastOffset + 1
			}
			if next != acquired.LastOffset+1 {
				t.Errorf("%s: %+v is acknowledged below %d", kind, acquired, next)
			}
		}
		if got != want {
			t.Errorf("%s acknowledges %v, want %v", kind, got, want)
		}
	}
}

// TestMembersDiffer: each member has its own id, the members use all partitions, and no offset is delivered twice.
func TestMembersDiffer(t *testing.T) {
	ids, partitions, offsets := map[string]bool{}, map[int32]bool{}, map[int64]bool{}
	const members, requests = 300, 3
	for member := range members {
		for n := range int32(requests) {
			a, q := exchange(t, Member100, member, n)
			p := a.Topics[0].Partitions[0]
			ids[*q.MemberID] = true
			partitions[p.Partition] = true
			for offset := p.AcquiredRecords[0].FirstOffset; offset <= p.AcquiredRecords[0].LastOffset; offset++ {
				offsets[offset] = true
			}
		}
	}
	if len(ids) != members || len(partitions) != Partitions || len(offsets) != members*requests*100 {
		t.Errorf("%d ids, %d partitions, %d offsets", len(ids), len(partitions), len(offsets))
	}
}

func TestRecordBatch(t *testing.T) {
	raw := batch(1100, 100, 1<<10)
	var b kmsg.RecordBatch
	if err := b.ReadFrom(raw); err != nil {
		t.Fatal(err)
	}
	if int(b.Length) != len(raw)-12 || uint32(b.CRC) != crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)) {
		t.Errorf("length %d of %d bytes, CRC %x", b.Length, len(raw), uint32(b.CRC))
	}
	rest, n := b.Records, 0
	for ; len(rest) > 0; n++ {
		var r kmsg.Record
		if err := r.ReadFrom(rest); err != nil || len(r.Value) != 1<<10 || int(r.OffsetDelta) != n {
			t.Fatal(n, err, len(r.Value), r.OffsetDelta)
		}
		rest = rest[len(r.AppendTo(nil)):]
	}
	if n != 100 {
		t.Errorf("%d records", n)
	}
}
