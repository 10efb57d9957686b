package frames

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
)

// carrierOf returns the carrier of a golden frame, or false if it carries no acknowledgements. Key 80 counts as
// TxnShareAcknowledge.
func carrierOf(key int16) (policy.Carrier, bool) {
	switch key {
	case codec.KeyShareFetch:
		return policy.ShareFetch, true
	case codec.KeyShareAcknowledge:
		return policy.ShareAcknowledge, true
	case codec.KeyAddRaftVoter, keyTxn:
		return policy.TxnShareAcknowledge, true
	}
	return 0, false
}

// anyDecision returns a random decision about topics, with the same ranges. With bad, the decision has a small mistake.
func anyDecision(rnd *rand.Rand, topics codec.Array[codec.AckTopic], bad bool) *policy.Decision {
	d := &policy.Decision{}
	for _, e := range lastEntries(topics) {
		p := policy.Decided{TopicID: e.Topic, Index: e.Index}
		add := func(first, last int64, t int8) {
			piece := policy.Piece{
				First:     first,
				Last:      last,
				Asked:     t,
				Forwarded: int8(rnd.IntN(4)),
				Withheld:  rnd.IntN(3) == 0,
				ErrorCode: 56,
			}

			if bad && rnd.IntN(4) == 0 {
				piece.Last += rnd.Int64N(5) - 2
			}
			p.Pieces = append(p.Pieces, piece)
		}

		for b := range e.batches.All() {
			if n := len(b.Types); n == 1 && b.LastOffset > b.FirstOffset {
				add(b.FirstOffset, b.FirstOffset, int8(b.Types[0]))
				add(b.FirstOffset+1, b.LastOffset, int8(b.Types[0]))
			} else {
				for i, t := range b.Types {
					add(b.FirstOffset+int64(i), b.FirstOffset+int64(i), int8(t))
				}
			}
		}

		d.Partitions = append(d.Partitions, p)
	}

	return d
}

// FuzzRewrite rewrites any bytes as a request, with decisions that fit and with some that do not. The code must not
// panic. It returns an error, or a frame that can be read exactly. The size of that frame is limited by the original
// frame and the decision.
func FuzzRewrite(f *testing.F) {
	n := 0
	frametest.Seeds(f, "request", func(g frametest.Frame) {
		_, body, o, _ := codec.DecodeRequestHeader(g.Bytes, g.Key)
		if c, ok := carrierOf(g.Key); ok && o < codec.Anomalous {
			for i := range uint64(3) {
				f.Add(uint8(c), uint8(g.Version), i, g.Bytes[body:])
				n++
			}
		}
	})

	if n < 60 {
		f.Fatalf("seeds: got %d, want at least 60", n)
	}

	f.Fuzz(func(t *testing.T, which, v uint8, seed uint64, body []byte) {
		carrier, version := policy.Carrier(which%3), int16(v%4)
		frame := setSizePrefix(append(make([]byte, 14), body...))
		is := decodeRequest(carrier, body, version)
		d := anyDecision(rand.New(rand.NewPCG(seed, 1)), is.topics, seed%2 == 1)
		out, err := RewriteRequest(frame, 14, version, carrier, d)
		if err != nil {
			if out != nil || is.outcome < codec.Anomalous && len(d.Partitions) == 0 {
				t.Fatal(err)
			}
			return
		}

		pieces := 0
		for _, p := range d.Partitions {
			pieces += len(p.Pieces)
		}

		if o := decodeRequest(carrier, out[14:], version).outcome; o != codec.Exact ||
			int(binary.BigEndian.Uint32(out)) != len(out)-4 {
			t.Fatalf("rewritten request decodes as %v, want exact with the right size: %x", o, out)
		}
		if len(out) > len(frame)+32*pieces+2*maxTagCopies {
			t.Fatalf("rewritten request is too large: %d bytes from %d bytes and %d pieces",
				len(out), len(frame), pieces)
		}
	})
}

// FuzzMerge merges into any bytes as a response. The code must not panic. It returns an error, or a response that can
// be read exactly and has an error code for everything that was withheld.
func FuzzMerge(f *testing.F) {
	n := 0
	frametest.Seeds(f, "response", func(g frametest.Frame) {
		if c, ok := carrierOf(g.Key); ok {
			for i := range uint64(3) {
				f.Add(uint8(c), uint8(g.Version), i, g.Bytes)
				n++
			}
		}
	})

	if n < 60 {
		f.Fatalf("seeds: got %d, want at least 60", n)
	}

	f.Fuzz(func(t *testing.T, which, v uint8, seed uint64, frame []byte) {
		if len(frame) < 9 {
			return
		}

		g := &gen{Rand: rand.New(rand.NewPCG(seed, 2)), carrier: policy.Carrier(which % 3), version: int16(v % 3)}
		if g.carrier == policy.TxnShareAcknowledge {
			g.version = 0
		}

		was, _ := readReply(g, frame)
		d := &policy.Decision{}
		for _, r := range append(was.rows, row{PartitionID: policy.PartitionID{Topic: codec.UUID{1}, Index: -1}}) {
			withheld := held(0, 9, 1)
			withheld.Withheld = g.one(2)
			p := policy.Decided{TopicID: r.Topic, Index: r.Index, Pieces: []policy.Piece{withheld}}
			d.Partitions = append(d.Partitions, p)

			if g.one(4) {
				d.Replies = append(d.Replies, policy.ReplyEdit{
					TopicID:   r.Topic,
					Partition: r.Index,
					ErrorCode: g.code(),
					Message:   g.message(),
				})
			}
		}

		m := NewMerge(d, g.carrier)
		if m == nil {
			return
		}

		out, err := m.Apply(frame, 9, g.version)
		if out != nil && err != nil {
			t.Fatalf("got both error %v and frame %x, want at most one", err, out)
		}
		if out == nil {
			return
		}

		is, o := readReply(g, out)
		if o != codec.Exact || int(binary.BigEndian.Uint32(out)) != len(out)-4 || len(is.rows) < len(was.rows) {
			t.Fatalf("merged response decodes as %v, want exact with the right size and all rows: %x became %x",
				o, frame, out)
		}

		codes := map[policy.PartitionID]int16{}
		for _, r := range is.rows {
			codes[r.PartitionID] = r.code
		}

		for i := range d.Partitions {
			p := &d.Partitions[i]
			if p.Code() != 0 && codes[policy.PartitionID{Topic: p.TopicID, Index: p.Index}] == 0 {
				t.Fatalf("%v/%d has no code in %x, made of %x", p.TopicID, p.Index, out, frame)
			}
		}
	})
}
