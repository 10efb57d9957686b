package record

import (
	"encoding/binary"
	"unsafe"

	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/policy"
)

// Sender is the actor of many records, both encoded and decoded, so that neither has to be done for each.
type Sender struct {
	encoding
	Actor Actor // its Cache belongs to the one goroutine that calls DecodeOf

	identity Identity
	cached   [576]byte // memory of the cache, if the names are usual
}

// encoding is the part of a Sender that connections read.
type encoding struct {
	encoded []byte
	group   []byte
	memory  [160]byte // of encoded, if the names are usual
}

// EncodingSize is the size of that part, which comes first.
const EncodingSize = unsafe.Sizeof(encoding{})

// Set makes s a member of a client, whose id must not be empty. s must not be copied afterwards.
func (s *Sender) Set(client *policy.Client, group, member string) {
	e := encoder{s.memory[:0]}
	e.member(client, group, member)
	s.encoded = e.b

	s.identity = Identity{Conn: client.Conn, Principal: client.Principal, Software: client.Software}
	s.identity.Cache.Text = s.cached[:0]
	s.Actor.Identity = &s.identity
	d := Decoder{data: s.encoded}
	d.encodedIdentity()
	d.names(&s.Actor)
	s.group = s.Actor.Group
	s.identity.Cache.Names = s.Actor.Names
}

// rangeSize is that of a plain.Range in a record.
const rangeSize = 8 + 8 + 1

// AppendPlainRequest is AppendRequest for a plain request. That must not be large, because the record has no hash of
// its frame.
func AppendPlainRequest(dst []byte, from *Sender, x *plain.Exchange, lookup *Lookup) []byte {
	e := encoder{dst}
	e.byte(tagPlainExchange)
	e.raw(from.encoded)
	countAt := len(e.b)
	e.byte(0)
	for i := range x.Partitions {
		if topic := x.Partitions[i].Topic; i == 0 || topic != x.Partitions[i-1].Topic {
			e.topic(topic, lookup.Name(topic))
			e.b[countAt]++
		}
	}
	e.limitOfHeld(x.Held, from.group, lookup)

	e.byte(byte(x.Carrier))
	e.int(int64(x.Key))
	e.int(int64(x.Version))
	e.int(int64(x.CorrelationID))
	e.int(int64(x.SessionEpoch))
	e.time(x.Received)
	e.count(len(x.Partitions))
	for i := range x.Partitions {
		p := &x.Partitions[i]
		e.target(p.Topic, p.Index)
		e.count(len(p.Ranges))
		for _, r := range p.Ranges {
			b := e.fixed(rangeSize)
			binary.LittleEndian.PutUint64(b, uint64(r.First))
			binary.LittleEndian.PutUint64(b[8:], uint64(r.Last))
			b[16] = byte(r.Type)
		}
	}
	e.allHeld(x.Held)
	return e.b
}

// plainRequest decodes what AppendPlainRequest has written after the delivery limit.
func (d *Decoder) plainRequest(x *Exchange) {
	*x = Exchange{Plain: x.Plain[:0], Held: x.Held, Reply: Reply{Partitions: reuse(x.Reply.Partitions)}}
	x.Carrier = policy.Carrier(d.byte())
	x.APIKey = int16(d.int())
	x.APIVersion = int16(d.int())
	x.CorrelationID = int32(d.int())
	x.SessionEpoch = int32(d.int())
	x.Received = d.time()
	d.ranges = d.ranges[:0]
	for range d.count() {
		x.Plain = append(x.Plain, plain.Partition{})
		p := &x.Plain[len(x.Plain)-1]
		p.Topic = d.uuid()
		p.Index = int32(d.int())
		start := len(d.ranges)
		for range d.count() {
			b := d.fixed(rangeSize)
			d.ranges = append(d.ranges, plain.Range{First: int64(binary.LittleEndian.Uint64(b)), Last: int64(binary.LittleEndian.Uint64(b[8:])), Type: int8(b[16])})
		}
		p.Ranges = d.ranges[start:]
	}
	d.allHeld(x)
}

// AppendDeliveryOf is AppendDelivery for a delivery to a sender.
func AppendDeliveryOf(dst []byte, to *Sender, d *policy.Delivery, lookup *Lookup) []byte {
	e := encoder{dst}
	e.byte(byte(KindLease))
	e.raw(to.encoded)
	e.delivery(d, lookup)
	return e.b
}
