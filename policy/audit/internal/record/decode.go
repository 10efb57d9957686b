package record

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// Limits of the memory that a Decoder keeps.
const (
	maxIdentities = 1 << 15
	maxTexts      = 1024
	maxCachedSize = 1024 // bytes of an identity or a text
	maxElements   = 4096 // elements of a slice
)

// ErrUnreadable means that a record is incomplete, or has a section that this release does not know.
var ErrUnreadable = errors.New("a record cannot be read")

// Decoder decodes records. A usual record needs no allocation. The zero value is ready, and is for one goroutine.
type Decoder struct {
	data   []byte
	at     int // position of the next byte
	failed bool

	record         Record
	decisionMemory policy.Decision
	deliveries     []Delivery
	pieces         []policy.Piece
	identities     map[string]*Identity // by their encoded form
	texts          map[string]string
	lastText       string // the latest hit in texts; a topic's name is mostly the only one in a record
}

// Decode returns a record that is valid until the next call, and while data does not change.
func (d *Decoder) Decode(data []byte) (*Record, error) {
	d.data = data
	d.at = 0
	d.failed = false
	d.deliveries = reuse(d.deliveries)
	d.pieces = reuse(d.pieces)

	r := &d.record
	r.Kind = Kind(d.byte())
	r.Origin = ""
	r.ThrottleMs = 0
	switch r.Kind {
	case KindExchange:
		d.actor(r)
		d.request(&r.Exchange)
	case tagPlainExchange:
		r.Kind = KindExchange
		d.actor(r)
		d.plainRequest(&r.Exchange)
	case KindLease:
		d.actor(r)
		d.lease(&r.Lease)
	case KindDeadLetter:
		d.actor(r)
		r.DeadLetter = DeadLetter{}
		d.letter(&r.DeadLetter.DeadLetter)
		r.DeadLetter.At = d.time()
		r.DeadLetter.DeliveryCount = int16(d.int())
	case KindRequests:
		d.actor(r)
		d.requests(&r.Requests)
	case KindControl:
		r.Control.Kind = d.string()
		r.Control.At = d.time()
		r.Control.Members = d.nullable()
	case KindGap:
		r.Control.At = d.time()
		d.gap(&r.Gap)
	case KindLines:
		r.Lines = d.nullable()
	default:
		d.fail()
	}
	for d.at < len(d.data) {
		switch d.byte() {
		case tagAnswer:
			d.answer(&r.Exchange)
		case tagDryRuns:
			d.dryRuns()
		case tagFacts:
			d.facts()
		case tagThrottle:
			r.ThrottleMs = d.int()
		case tagOrigin:
			r.Origin = cmp.Or(r.Origin, d.string())
		default:
			d.fail()
		}
	}
	if d.failed {
		return nil, ErrUnreadable
	}
	return r, nil
}

// Forget lets go of the identities, since those of closed connections never come again.
func (d *Decoder) Forget() { d.identities = nil }

// reuse empties a slice. It lets go of the memory that a very large record needed.
func reuse[T any](s []T) []T {
	if cap(s) > maxElements {
		return nil
	}
	return s[:0]
}

func (d *Decoder) actor(r *Record) {
	r.Actor.Identity = d.identity()
	start := d.at
	r.Actor.ClientID = d.nullable()
	r.Actor.Group = d.nullable()
	r.Actor.Member = d.nullable()
	r.Actor.Names = d.data[start:d.at]
	r.Topics = r.Topics[:0]
	for range d.count() {
		r.Topics = append(r.Topics, Topic{})
		topic := &r.Topics[len(r.Topics)-1]
		topic.ID = d.uuid()
		topic.Name = d.string()
	}
	r.Limit.Count = int(d.int())
	r.Limit.Source = policy.LimitSource(d.string())
}

func (d *Decoder) identity() *Identity {
	size := binary.LittleEndian.Uint32(d.fixed(4))
	encoded := d.take(uint64(size))
	if known, ok := d.identities[string(encoded)]; ok {
		return known
	}
	inner := Decoder{data: encoded}
	id := new(Identity)
	if inner.bool() {
		id.Conn = new(policy.Conn)
		id.Conn.ID = inner.copied()
		id.Conn.Listener = inner.copied()
		id.Conn.BrokerID = int32(inner.int())
		id.Conn.Client = inner.copied()
		id.Conn.Upstream = inner.copied()
		id.Conn.Certificate = inner.copied()
		id.Conn.LoadBalancer = inner.copied()
	}
	id.Principal.Name = inner.copied()
	id.Principal.Source = inner.copied()
	id.Principal.VerifiedBy = inner.copied()
	id.Principal.Claim = inner.copied()
	id.Software = inner.copied()
	if inner.failed {
		d.fail()
	} else if len(encoded) <= maxCachedSize {
		if d.identities == nil || len(d.identities) >= maxIdentities {
			d.identities = make(map[string]*Identity)
		}
		d.identities[string(encoded)] = id
	}
	return id
}

func (d *Decoder) request(x *Exchange) {
	x.Kind = policy.Kind(d.byte())
	x.APIKey = int16(d.int())
	x.APIVersion = int16(d.int())
	x.CorrelationID = int32(d.int())
	x.Carrier = policy.Carrier(d.byte())
	x.SessionEpoch = int32(d.int())
	x.RenewAck = d.bool()
	x.Decode = codec.Outcome(d.byte())
	x.Problem = nil
	if d.bool() {
		x.Problem = new(codec.Problem)
		x.Problem.Reason = d.string()
		x.Problem.At = int(d.int())
		x.Problem.Field = d.string()
	}
	x.FrameBytes = int(d.uint())
	copy(x.FrameSum[:], d.fixed(len(x.FrameSum)))
	x.Received = d.time()
	size := x.Acknowledged.Load(d.data[d.at:])
	d.at += size
	if size == 0 {
		d.fail()
	}
	d.allHeld(x)
	x.Decision = d.decision()
	x.Note = ""
	x.Reply = Reply{Partitions: reuse(x.Reply.Partitions)}
}

func (d *Decoder) allHeld(x *Exchange) {
	x.Held = reuse(x.Held)
	for range d.count() {
		x.Held = append(x.Held, Held{})
		d.held(&x.Held[len(x.Held)-1])
	}
}

func (d *Decoder) answer(x *Exchange) {
	x.Decision = d.decision()
	x.Note = d.string()
	r := &x.Reply
	r.State = policy.ReplyState(d.byte())
	r.Received = d.time()
	r.ErrorCode = int16(d.int())
	r.ErrorMessage = d.string()
	r.LockTimeoutMs = int32(d.int())
	for range d.count() {
		r.Partitions = append(r.Partitions, policy.PartitionResult{})
		row := &r.Partitions[len(r.Partitions)-1]
		row.TopicID = d.uuid()
		row.Partition = int32(d.int())
		row.ErrorCode = int16(d.int())
		row.ErrorMessage = d.string()
	}
}

func (d *Decoder) held(h *Held) {
	h.Topic = d.uuid()
	h.Partition = int32(d.int())
	start := len(d.deliveries)
	for range d.count() {
		d.deliveries = append(d.deliveries, Delivery{})
		delivery := &d.deliveries[len(d.deliveries)-1]
		delivery.First = d.int()
		delivery.Last = d.int()
		delivery.Count = int16(d.int())
		delivery.Acquired = d.time()
		delivery.Dense = d.bool()
		delivery.Locked = d.bool()
		if delivery.Locked {
			delivery.Lock = time.Duration(d.int())
		}
	}
	h.Deliveries = d.deliveries[start:]
}

func (d *Decoder) lease(l *Lease) {
	d.held(&l.Held)
	l.At = d.time()
	l.Markers = reuse(l.Markers)
	for range d.count() {
		l.Markers = append(l.Markers, d.int())
	}
	l.Lapsed = d.bool()
	l.Why = policy.LapseReason(d.byte())
}

func (d *Decoder) gap(g *tally.Gap) {
	*g = tally.Gap{}
	g.Reason = d.string()
	g.Sink = d.string()
	g.Detail = d.string()
	for typ := range d.count() {
		n := d.uint()
		if typ < len(g.Counts) {
			g.Counts[typ] = n
		}
	}
	g.From = d.time().Wall()
	g.To = d.time().Wall()
	for range d.count() {
		g.Groups = append(g.Groups, d.nullable())
	}
	g.MoreGroups = d.bool()
	g.FirstSeq = d.uint()
	g.LastSeq = d.uint()
}

// fail ends the decoding. All later reads return zero values.
func (d *Decoder) fail() {
	d.failed = true
	d.at = len(d.data)
}

func (d *Decoder) left() uint64 { return uint64(len(d.data) - d.at) }

func (d *Decoder) take(n uint64) []byte {
	if n > d.left() {
		d.fail()
		return nil
	}
	start := d.at
	d.at += int(n)
	return d.data[start:d.at:d.at]
}

// zeros stands in for a field that a record lacks.
var zeros [sha256.Size]byte

// fixed is readBytes for a field of a fixed size. It returns that many bytes even if the record ends.
func (d *Decoder) fixed(n int) []byte {
	start := d.at
	d.at += n
	if d.at > len(d.data) {
		d.fail()
		return zeros[:n]
	}
	return d.data[start:d.at]
}

func (d *Decoder) byte() byte {
	if d.at >= len(d.data) {
		d.failed = true
		return 0
	}
	d.at++
	return d.data[d.at-1]
}

func (d *Decoder) bool() bool       { return d.byte() != 0 }
func (d *Decoder) uuid() codec.UUID { return codec.UUID(d.fixed(len(codec.UUID{}))) }

func (d *Decoder) uint() uint64 {
	if d.at < len(d.data) && d.data[d.at] < 0x80 {
		d.at++
		return uint64(d.data[d.at-1])
	}
	v, size := binary.Uvarint(d.data[d.at:])
	if size <= 0 {
		d.fail()
		return 0
	}
	d.at += size
	return v
}

// int undoes the zigzag encoding of binary.AppendVarint.
func (d *Decoder) int() int64 {
	v := d.uint()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads the length of a list. Each element has at least one byte.
func (d *Decoder) count() int {
	n := d.uint()
	if n > d.left() {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *Decoder) nullable() []byte {
	n := d.uint()
	if n == 0 {
		return nil
	}
	return d.take(n - 1)
}

func (d *Decoder) string() string {
	size := d.uint()
	if size == 0 {
		return ""
	}
	return d.intern(d.take(size))
}

func (d *Decoder) copied() string { return string(d.take(d.uint())) }

func (d *Decoder) repeated(before string) string {
	text := d.nullable()
	if text == nil {
		return before
	}
	return d.intern(text)
}

// intern returns text as a string. Names and reasons repeat, so it keeps those that it has seen.
func (d *Decoder) intern(text []byte) string {
	if len(text) == 0 || len(text) > maxCachedSize {
		return string(text)
	}
	if string(text) == d.lastText {
		return d.lastText
	}
	if known, ok := d.texts[string(text)]; ok {
		d.lastText = known
		return known
	}
	if d.texts == nil || len(d.texts) >= maxTexts {
		d.texts = make(map[string]string)
	}
	s := string(text)
	d.texts[s] = s
	return s
}

func (d *Decoder) time() (t Time) {
	t.set = d.bool()
	if t.set {
		readings := d.fixed(16)
		t.wall = int64(binary.LittleEndian.Uint64(readings))
		t.steady = time.Duration(binary.LittleEndian.Uint64(readings[8:]))
	}
	return t
}
