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
		for what, f := range map[string][]byte{"request": p.Request, "response": p.Response} {
			if got := binary.BigEndian.Uint32(f); int(got) != len(f)-4 {
				t.Errorf("%s, %s: size %d in %d bytes", name, what, got, len(f))
			}
		}
		q := kmsg.RequestForKey(p.Key)
		q.SetVersion(p.Version)
		checkBody(t, name+" request", p.Request, 4+8+2+int(p.Request[13])+1, q)
		a := kmsg.ResponseForKey(p.Key)
		a.SetVersion(p.Version)
		checkBody(t, name+" response", p.Response, 4+4+1, a)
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

func TestSizes(t *testing.T) {
	for _, v := range []int16{ShareOldest, ShareVersion} {
		if p := ack(v); len(p.Request) != 201 || len(p.Response) != 65 {
			t.Errorf("ShareAcknowledge v%d: %d bytes answered by %d", v, len(p.Request), len(p.Response))
		}
	}
	if n := len(built(t, Member100K, ShareVersion).Response); n < 100<<10 || n > 105<<10 {
		t.Errorf("ShareFetch answer of %d bytes", n)
	}
	if n := len(fetch().Response); n < 1<<20 || n > 1<<20+20<<10 {
		t.Errorf("Fetch answer of %d bytes", n)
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

// TestRequestsCanBeToldApart: the broker stand-in sees only key, version and size of a request.
func TestRequestsCanBeToldApart(t *testing.T) {
	answers := map[[3]int][]byte{}
	for _, p := range All() {
		seen := [3]int{int(p.Key), int(p.Version), len(p.Request)}
		if other, found := answers[seen]; found && !bytes.Equal(other, p.Response) {
			t.Errorf("two answers for key, version and size %v", seen)
		}
		answers[seen] = p.Response
	}
}

// TestMembersAcknowledgeWhatTheyGet: a request acknowledges exactly the offsets that the answer delivers.
func TestMembersAcknowledgeWhatTheyGet(t *testing.T) {
	for kind, want := range map[Kind]struct{ records, rejects int64 }{Member1: {1, 0}, Member100: {100, 1}, Member100K: {100, 1}, Accept100: {100, 0}} {
		p := built(t, kind, ShareVersion)
		q, a := &kmsg.ShareFetchRequest{Version: p.Version}, &kmsg.ShareFetchResponse{Version: p.Version}
		checkBody(t, string(kind), p.Request, 4+8+2+int(p.Request[13])+1, q)
		checkBody(t, string(kind), p.Response, 4+4+1, a)
		acquired := a.Topics[0].Partitions[0].AcquiredRecords[0]
		next, rejects := acquired.FirstOffset, int64(0)
		for _, b := range q.Topics[0].Partitions[0].AcknowledgementBatches {
			if b.FirstOffset != next {
				t.Errorf("%s: a batch begins at %d, not %d", kind, b.FirstOffset, next)
			}
			next = b.LastOffset + 1
			if b.AcknowledgeTypes[0] == 3 {
				rejects += next - b.FirstOffset
			}
		}
		if next != acquired.LastOffset+1 || next-acquired.FirstOffset != want.records || rejects != want.rejects {
			t.Errorf("%s: %+v is acknowledged below %d, with %d Rejects", kind, acquired, next, rejects)
		}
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
