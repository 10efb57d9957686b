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
	offset int // position of the next byte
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
	d.offset = 0
	d.failed = false
	d.deliveries = resetForReuse(d.deliveries)
	d.pieces = resetForReuse(d.pieces)

	r := &d.record
	r.Kind = Kind(d.readByte())
	r.Origin = ""
	r.ThrottleMs = 0

	switch r.Kind {
	case KindExchange:
		d.readActor(r)
		d.readRequest(&r.Exchange)
	case tagPlainExchange:
		r.Kind = KindExchange
		d.readActor(r)
		d.readLegacyPlainRequest(&r.Exchange)
	case KindLease:
		d.readActor(r)
		d.readLease(&r.Lease)
	case KindDeadLetter:
		d.readActor(r)
		r.DeadLetter = DeadLetter{}
		d.readNextDeadLetter(&r.DeadLetter.DeadLetter)
		r.DeadLetter.At = d.readTime()
		r.DeadLetter.DeliveryCount = int16(d.readVarint())
	case KindRequests:
		d.readActor(r)
		d.readRequestCount(&r.Requests)
	case KindControl:
		r.Control.Kind = d.readInternedString()
		r.Control.At = d.readTime()
		r.Control.Fields = d.readNullableBytes()
	case KindGap:
		r.Control.At = d.readTime()
		d.readGap(&r.Gap)
	case KindLegacyLines:
		r.Lines = d.readNullableBytes()
	default:
		d.markFailed()
	}

	for d.offset < len(d.data) {
		switch d.readByte() {
		case tagResponse:
			d.readResponse(&r.Exchange)
		case tagDryRuns:
			d.readDryRuns()
		case tagCausesAndRules:
			d.readCausesAndRules()
		case tagThrottle:
			r.ThrottleMs = d.readVarint()
		case tagOrigin:
			r.Origin = cmp.Or(r.Origin, d.readInternedString())
		default:
			d.markFailed()
		}
	}

	if d.failed {
		return nil, ErrUnreadable
	}
	return r, nil
}

// ClearIdentityCache lets go of the identities, since the identities of closed connections never come again.
func (d *Decoder) ClearIdentityCache() { d.identities = nil }

// resetForReuse empties a slice. It lets go of the memory that a very large record needed.
func resetForReuse[T any](s []T) []T {
	if cap(s) > maxElements {
		return nil
	}
	return s[:0]
}

func (d *Decoder) readActor(r *Record) {
	r.Actor.Identity = d.readIdentity()
	start := d.offset
	r.Actor.ClientID = d.readNullableBytes()
	r.Actor.Group = d.readNullableBytes()
	r.Actor.Member = d.readNullableBytes()
	r.Actor.Names = d.data[start:d.offset]

	r.Topics = r.Topics[:0]
	for range d.readLength() {
		r.Topics = append(r.Topics, Topic{})
		topic := &r.Topics[len(r.Topics)-1]
		topic.ID = d.readUUID()
		topic.Name = d.readInternedString()
	}

	r.Limit.Count = int(d.readVarint())
	r.Limit.Source = policy.LimitSource(d.readInternedString())
}

func (d *Decoder) readIdentity() *Identity {
	size := binary.LittleEndian.Uint32(d.readFixedOrZeros(4))
	encoded := d.readBytes(uint64(size))
	if known, ok := d.identities[string(encoded)]; ok {
		return known
	}

	inner := Decoder{data: encoded}
	id := new(Identity)
	if inner.readBool() {
		id.Conn = new(policy.Conn)
		id.Conn.ID = inner.readCopiedString()
		id.Conn.Listener = inner.readCopiedString()
		id.Conn.BrokerID = int32(inner.readVarint())
		id.Conn.Client = inner.readCopiedString()
		id.Conn.Upstream = inner.readCopiedString()
		id.Conn.Certificate = inner.readCopiedString()
		id.Conn.LoadBalancer = inner.readCopiedString()
	}

	id.Principal.Name = inner.readCopiedString()
	id.Principal.Source = inner.readCopiedString()
	id.Principal.VerifiedBy = inner.readCopiedString()
	id.Principal.Claim = inner.readCopiedString()
	id.Software = inner.readCopiedString()

	if inner.failed {
		d.markFailed()
	} else if len(encoded) <= maxCachedSize {
		if d.identities == nil || len(d.identities) >= maxIdentities {
			d.identities = make(map[string]*Identity)
		}
		d.identities[string(encoded)] = id
	}
	return id
}

func (d *Decoder) readRequest(exchange *Exchange) {
	exchange.Kind = policy.Kind(d.readByte())
	exchange.APIKey = int16(d.readVarint())
	exchange.APIVersion = int16(d.readVarint())
	exchange.CorrelationID = int32(d.readVarint())
	exchange.Carrier = policy.Carrier(d.readByte())
	exchange.SessionEpoch = int32(d.readVarint())
	exchange.RenewAck = d.readBool()
	exchange.Decode = codec.Outcome(d.readByte())

	exchange.Problem = nil
	if d.readBool() {
		exchange.Problem = new(codec.Problem)
		exchange.Problem.Reason = d.readInternedString()
		exchange.Problem.At = int(d.readVarint())
		exchange.Problem.Field = d.readInternedString()
	}

	exchange.FrameBytes = int(d.readUvarint())
	copy(exchange.FrameSum[:], d.readFixedOrZeros(len(exchange.FrameSum)))
	exchange.Received = d.readTime()
	size := exchange.Acknowledged.Load(d.data[d.offset:])
	d.offset += size

	if size == 0 {
		d.markFailed()
	}

	d.readAllHeldDeliveries(exchange)
	exchange.Decision = d.readDecision()
	exchange.Note = ""
	exchange.Reply = Reply{Partitions: resetForReuse(exchange.Reply.Partitions)}
}

func (d *Decoder) readAllHeldDeliveries(exchange *Exchange) {
	exchange.Held = resetForReuse(exchange.Held)
	for range d.readLength() {
		exchange.Held = append(exchange.Held, Held{})
		d.readHeldDeliveries(&exchange.Held[len(exchange.Held)-1])
	}
}

func (d *Decoder) readResponse(exchange *Exchange) {
	exchange.Decision = d.readDecision()
	exchange.Note = d.readInternedString()
	r := &exchange.Reply
	r.State = policy.ReplyState(d.readByte())
	r.Received = d.readTime()
	r.ErrorCode = int16(d.readVarint())
	r.ErrorMessage = d.readInternedString()
	r.LockTimeoutMs = int32(d.readVarint())

	for range d.readLength() {
		r.Partitions = append(r.Partitions, policy.PartitionResult{})
		row := &r.Partitions[len(r.Partitions)-1]
		row.TopicID = d.readUUID()
		row.Partition = int32(d.readVarint())
		row.ErrorCode = int16(d.readVarint())
		row.ErrorMessage = d.readInternedString()
	}
}

func (d *Decoder) readHeldDeliveries(h *Held) {
	h.Topic = d.readUUID()
	h.Partition = int32(d.readVarint())
	start := len(d.deliveries)

	for range d.readLength() {
		d.deliveries = append(d.deliveries, Delivery{})
		delivery := &d.deliveries[len(d.deliveries)-1]
		delivery.First = d.readVarint()
		delivery.Last = d.readVarint()
		delivery.Count = int16(d.readVarint())
		delivery.Acquired = d.readTime()
		delivery.Dense = d.readBool()
		delivery.Locked = d.readBool()
		if delivery.Locked {
			delivery.Lock = time.Duration(d.readVarint())
		}
	}

	h.Deliveries = d.deliveries[start:]
}

func (d *Decoder) readLease(l *Lease) {
	d.readHeldDeliveries(&l.Held)
	l.At = d.readTime()
	l.Markers = resetForReuse(l.Markers)
	for range d.readLength() {
		l.Markers = append(l.Markers, d.readVarint())
	}
	l.Lapsed = d.readBool()
	l.Reason = policy.LapseReason(d.readByte())
}

func (d *Decoder) readGap(g *tally.Gap) {
	*g = tally.Gap{}
	g.Reason = d.readInternedString()
	g.Sink = d.readInternedString()
	g.Detail = d.readInternedString()

	for typ := range d.readLength() {
		n := d.readUvarint()
		if typ < len(g.Counts) {
			g.Counts[typ] = n
		}
	}

	g.From = d.readTime().Wall()
	g.To = d.readTime().Wall()
	for range d.readLength() {
		g.Groups = append(g.Groups, d.readNullableBytes())
	}

	g.MoreGroups = d.readBool()
	g.FirstSeq = d.readUvarint()
	g.LastSeq = d.readUvarint()
}

// markFailed ends the decoding. All later reads return zero values.
func (d *Decoder) markFailed() {
	d.failed = true
	d.offset = len(d.data)
}

func (d *Decoder) remainingBytes() uint64 { return uint64(len(d.data) - d.offset) }

func (d *Decoder) readBytes(n uint64) []byte {
	if n > d.remainingBytes() {
		d.markFailed()
		return nil
	}
	start := d.offset
	d.offset += int(n)
	return d.data[start:d.offset:d.offset]
}

// zeros stands in for a field that a record lacks.
var zeros [sha256.Size]byte

// readFixedOrZeros is readBytes for a field of a fixed size. It returns that many bytes even if the record ends.
func (d *Decoder) readFixedOrZeros(n int) []byte {
	start := d.offset
	d.offset += n
	if d.offset > len(d.data) {
		d.markFailed()
		return zeros[:n]
	}
	return d.data[start:d.offset]
}

func (d *Decoder) readByte() byte {
	if d.offset >= len(d.data) {
		d.failed = true
		return 0
	}
	d.offset++
	return d.data[d.offset-1]
}

func (d *Decoder) readBool() bool       { return d.readByte() != 0 }
func (d *Decoder) readUUID() codec.UUID { return codec.UUID(d.readFixedOrZeros(len(codec.UUID{}))) }

func (d *Decoder) readUvarint() uint64 {
	if d.offset < len(d.data) && d.data[d.offset] < 0x80 {
		d.offset++
		return uint64(d.data[d.offset-1])
	}
	v, size := binary.Uvarint(d.data[d.offset:])
	if size <= 0 {
		d.markFailed()
		return 0
	}
	d.offset += size
	return v
}

// readVarint undoes the zigzag encoding of binary.AppendVarint.
func (d *Decoder) readVarint() int64 {
	v := d.readUvarint()
	return int64(v>>1) ^ -int64(v&1)
}

// readLength reads the length of a list. Each element has at least one byte.
func (d *Decoder) readLength() int {
	n := d.readUvarint()
	if n > d.remainingBytes() {
		d.markFailed()
		return 0
	}
	return int(n)
}

func (d *Decoder) readNullableBytes() []byte {
	n := d.readUvarint()
	if n == 0 {
		return nil
	}
	return d.readBytes(n - 1)
}

func (d *Decoder) readInternedString() string {
	size := d.readUvarint()
	if size == 0 {
		return ""
	}
	return d.internString(d.readBytes(size))
}

func (d *Decoder) readCopiedString() string { return string(d.readBytes(d.readUvarint())) }

func (d *Decoder) readStringOrRepeat(prev string) string {
	text := d.readNullableBytes()
	if text == nil {
		return prev
	}
	return d.internString(text)
}

// internString returns text as a string. Names and reasons repeat, so it keeps those that it has seen.
func (d *Decoder) internString(text []byte) string {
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

func (d *Decoder) readTime() (t Time) {
	t.set = d.readBool()
	if t.set {
		readings := d.readFixedOrZeros(16)
		t.wall = int64(binary.LittleEndian.Uint64(readings))
		t.monotonic = time.Duration(binary.LittleEndian.Uint64(readings[8:]))
	}
	return t
}
