package plain

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// sample is a request that a test can change before it is encoded.
type sample struct {
	header     codec.RequestHeader
	fetch      codec.ShareFetchRequest
	partitions [][]codec.AckBatch
	index      func(i int) int32
	trailing   []byte
}

func batch(first, last int64, types ...byte) codec.AckBatch {
	return codec.AckBatch{FirstOffset: first, LastOffset: last, Types: types}
}

func (s *sample) encode() []byte {
	topic := codec.AckTopic{TopicID: codec.UUID{7}}
	for i, batches := range s.partitions {
		p := codec.AckPartition{PartitionIndex: s.index(i)}
		for _, b := range batches {
			p.Batches.Append(b)
		}
		topic.Partitions.Append(p)
	}
	m := s.fetch
	m.Topics.Append(topic)
	frame := s.header.Append(make([]byte, 4))
	if s.header.APIKey == codec.KeyShareFetch {
		frame = m.Append(frame, s.header.APIVersion)
	} else {
		ack := codec.ShareAcknowledgeRequest{GroupID: m.GroupID, MemberID: m.MemberID, ShareSessionEpoch: m.ShareSessionEpoch, IsRenewAck: m.IsRenewAck, Topics: m.Topics, Tags: m.Tags}
		frame = ack.Append(frame, s.header.APIVersion)
	}
	frame = append(frame, s.trailing...)
	codec.SetSize(frame)
	return frame
}

var samples = []struct {
	name   string
	plain  bool
	change func(*sample)
}{
	{"usual", true, func(*sample) {}},
	{"version 1", true, func(s *sample) { s.header.APIVersion = 1 }},
	{"a partition without acknowledgements", true, func(s *sample) { s.partitions[0] = nil }},
	{"a fetch alone", true, func(s *sample) {
		s.header.APIKey = codec.KeyShareFetch
		s.partitions = [][]codec.AckBatch{nil, nil}
	}},
	{"a type for each of 500 offsets", true, func(s *sample) {
		s.partitions[0] = []codec.AckBatch{batch(0, 499, append(bytes.Repeat([]byte{1}, 499), 3)...)}
	}},
	{"the highest offset", true, func(s *sample) { s.partitions[0] = []codec.AckBatch{batch(1<<63-2, 1<<63-1, 1, 2)} }},
	{"the most partitions", true, func(s *sample) { s.partitions = slices.Repeat(s.partitions[:1], maxPartitions) }},

	{"more partitions", false, func(s *sample) { s.partitions = slices.Repeat(s.partitions[:1], maxPartitions+1) }},
	{"many ranges", false, func(s *sample) { s.partitions[0] = []codec.AckBatch{batch(0, 99, bytes.Repeat([]byte{1, 2}, 50)...)} }},
	{"a ShareAcknowledge of nothing", false, func(s *sample) {
		s.header.APIKey = codec.KeyShareAcknowledge
		s.partitions = [][]codec.AckBatch{nil}
	}},
	{"version 0", false, func(s *sample) { s.header.APIVersion = 0 }},
	{"no client id", false, func(s *sample) { s.header.ClientID = nil }},
	{"an empty client id", false, func(s *sample) { s.header.ClientID = []byte{} }},
	{"no group", false, func(s *sample) { s.fetch.GroupID = nil }},
	{"a tag in the header", false, func(s *sample) { s.header.Tags.Append(1, nil) }},
	{"a tag at the end", false, func(s *sample) { s.fetch.Tags.Append(1, []byte{1, 0}) }},
	{"trailing bytes", false, func(s *sample) { s.trailing = []byte{1, 0} }},
	{"the end of the session", false, func(s *sample) { s.fetch.ShareSessionEpoch = -1 }},
	{"IsRenewAck", false, func(s *sample) { s.fetch.IsRenewAck = true }},
	{"a partition twice", false, func(s *sample) { s.index = func(int) int32 { return 0 } }},
	{"a partition that is withdrawn", false, func(s *sample) {
		s.index = func(int) int32 { return 0 }
		s.partitions[1] = nil
	}},
	{"a Gap", false, func(s *sample) { s.partitions[0][0].Types[0] = 0 }},
	{"a Renew", false, func(s *sample) { s.partitions[0][0].Types[0] = 4 }},
	{"no type", false, func(s *sample) { s.partitions[0][0].Types = nil }},
	{"too few types", false, func(s *sample) { s.partitions[0][0].Types = []byte{1, 1} }},
	{"an overlap", false, func(s *sample) { s.partitions[0][0].LastOffset++ }},
	{"a negative offset", false, func(s *sample) { s.partitions[0][0].FirstOffset = -1 }},
	{"an inverted range", false, func(s *sample) { s.partitions[1][0].FirstOffset = 99 }},
}

func eachSample(f func(name string, plain bool, frame []byte)) {
	for _, key := range []int16{codec.KeyShareFetch, codec.KeyShareAcknowledge} {
		for _, c := range samples {
			s := sample{
				header:     codec.RequestHeader{Version: 2, APIKey: key, APIVersion: 2, CorrelationID: 311, ClientID: []byte("orders-1")},
				fetch:      codec.ShareFetchRequest{GroupID: []byte("orders"), MemberID: []byte("m1"), ShareSessionEpoch: 57, MaxBytes: 1 << 20},
				partitions: [][]codec.AckBatch{{batch(0, 9, 1), batch(10, 12, 2, 3, 3)}, {batch(5, 5, 1)}},
				index:      func(i int) int32 { return int32(i) },
			}
			c.change(&s)
			f(codec.Name(key)+", "+c.name, c.plain, s.encode())
		}
	}
}

func TestWhatIsPlain(t *testing.T) {
	eachSample(func(name string, plain bool, frame []byte) {
		if got := new(Request).Read(frame); got != plain {
			t.Errorf("%s: plain is %v", name, got)
		}
	})
}

// checkRead fails if a frame is plain, but the general decoder reads anything else in it.
func checkRead(t *testing.T, r *Request, frame []byte) {
	if len(frame) < 4 {
		return
	}
	codec.SetSize(frame)
	if !r.Read(frame) {
		return
	}
	header, body, headerOutcome, _ := codec.DecodeRequestHeader(frame, 0)
	var m codec.ShareFetchRequest
	outcome, _ := m.Decode(frame[body:], body, header.APIVersion)
	carrier := policy.ShareFetch
	if header.APIKey == codec.KeyShareAcknowledge {
		var ack codec.ShareAcknowledgeRequest
		outcome, _ = ack.Decode(frame[body:], body, header.APIVersion)
		m = codec.ShareFetchRequest{GroupID: ack.GroupID, MemberID: ack.MemberID, ShareSessionEpoch: ack.ShareSessionEpoch, IsRenewAck: ack.IsRenewAck, Topics: ack.Topics}
		carrier = policy.ShareAcknowledge
	}
	if headerOutcome != codec.Exact || outcome != codec.Exact || m.IsRenewAck || m.ShareSessionEpoch == -1 || m.GroupID == nil || m.MemberID == nil {
		t.Fatalf("%x is plain, but the header is %v, and the body %v: %+v", frame, headerOutcome, outcome, m)
	}
	clientID, group, member := r.SplitNames()
	got := []any{r.Carrier, r.Key, r.Version, r.CorrelationID, r.SessionEpoch, clientID, group, member}
	want := []any{carrier, header.APIKey, header.APIVersion, header.CorrelationID, m.ShareSessionEpoch, header.ClientID, m.GroupID, m.MemberID}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%x: %v, want %v", frame, got, want)
	}

	asked, err := policy.Asked(&policy.Request{Carrier: carrier, APIVersion: header.APIVersion, Topics: m.Topics})
	if err != nil || len(asked) != len(r.Partitions) {
		t.Fatalf("%x: %+v, want %+v (%v)", frame, r.Partitions, asked, err)
	}
	for i, p := range r.Partitions {
		if p.Topic != asked[i].TopicID || p.Index != asked[i].Index || !reflect.DeepEqual(piecesOf(p.Ranges), asked[i].Pieces) {
			t.Fatalf("%x: %+v, want %+v", frame, p, asked[i])
		}
	}
}

// piecesOf joins ranges across batches, as policy.Asked does.
func piecesOf(ranges []Range) (pieces []policy.Piece) {
	for _, r := range ranges {
		if last := len(pieces) - 1; last >= 0 && pieces[last].Last+1 == r.First && pieces[last].Asked == r.Type {
			pieces[last].Last = r.Last
		} else {
			pieces = append(pieces, policy.Piece{First: r.First, Last: r.Last, Asked: r.Type, Forwarded: r.Type})
		}
	}
	return pieces
}

func TestEveryChangeOfOneByte(t *testing.T) {
	var r Request
	eachSample(func(_ string, plain bool, frame []byte) {
		for at := 4; plain && at < len(frame); at++ {
			checkRead(t, &r, slices.Clone(frame[:at]))
			for _, b := range []byte{0, 1, 2, 0x7f, 0x80, 0x81, 0xff, frame[at] + 1, frame[at] - 1} {
				changed := slices.Clone(frame)
				changed[at] = b
				checkRead(t, &r, changed)
			}
		}
	})
}

func FuzzRead(f *testing.F) {
	eachSample(func(_ string, _ bool, frame []byte) { f.Add(frame) })
	f.Fuzz(func(t *testing.T, frame []byte) { checkRead(t, new(Request), slices.Clone(frame)) })
}
