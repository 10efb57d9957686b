package letter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/ackproxy/ackproxy/policy"
)

// Record is a dead letter that is ready to be produced, with its destination.
type Record struct {
	Cluster string // name in the configuration; empty: the policy's own cluster
	Topic   string
	// partition of the original record; modulo the number of partitions, it is also the partition in the dead-letter
	// topic
	Partition int32
	Timestamp int64 // milliseconds since 1970; 0: the time of producing

	Key, Value []byte // nil: null
	Headers    []policy.RecordHeader
}

const recordFormat = 1 // the first byte of the format; a new format needs another value

// errUnknownFormat means that bytes are not in the format of Append.
var errUnknownFormat = errors.New("not a dead letter of a known format")

// maxRecordFormat is the highest first byte that a later format may use.
const maxRecordFormat = 31

// ErrNewerFormat means that bytes are in a later format than the format of Append.
var ErrNewerFormat = errors.New("a newer ackproxy has written the dead letter (use that version)")

// Own copies the key, the value and the first headerCount headers, so that the record no longer refers to the batch
// that it came from. The batch may be much larger.
func (r *Record) Own(headerCount int) {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	for i := range r.Headers[:min(headerCount, len(r.Headers))] {
		r.Headers[i].Value = bytes.Clone(r.Headers[i].Value)
	}
}

// Append appends the record in the format for the spool.
func (r *Record) Append(dst []byte) []byte {
	e := encoder{buf: dst}
	e.encodeRecord(r)
	return e.buf
}

// WriteTo implements io.WriterTo. It writes the same bytes as Append, but does not copy long fields.
func (r *Record) WriteTo(w io.Writer) (int64, error) {
	e := encoder{buf: make([]byte, 0, 2*maxBufferedField), w: w}
	e.encodeRecord(r)
	e.flush()
	return e.n, e.err
}

// encoder encodes fields. With a writer, it passes them on, and does not copy long ones.
type encoder struct {
	buf []byte
	w   io.Writer // nil: everything stays in buf
	n   int64     // bytes passed to w
	err error     // from w
}

const maxBufferedField = 1 << 10 // fields up to this size are buffered, in bytes

func (e *encoder) encodeRecord(r *Record) {
	e.buf = append(e.buf, recordFormat)
	e.encodeNullableBytes([]byte(r.Cluster))
	e.encodeNullableBytes([]byte(r.Topic))
	e.buf = binary.AppendVarint(e.buf, int64(r.Partition))
	e.buf = binary.AppendVarint(e.buf, r.Timestamp)
	e.encodeNullableBytes(r.Key)
	e.encodeNullableBytes(r.Value)
	e.buf = binary.AppendUvarint(e.buf, uint64(len(r.Headers)))

	for _, h := range r.Headers {
		e.encodeNullableBytes([]byte(h.Key))
		e.encodeNullableBytes(h.Value)
	}
}

// encodeNullableBytes writes the length plus one, or 0 for nil, then the bytes.
func (e *encoder) encodeNullableBytes(b []byte) {
	if b == nil {
		e.buf = append(e.buf, 0)
		return
	}

	e.buf = binary.AppendUvarint(e.buf, uint64(len(b))+1)
	if e.w == nil || len(b) < maxBufferedField {
		e.buf = append(e.buf, b...)
	} else {
		e.flush()
		e.writeUnbuffered(b)
	}
	if e.w != nil && len(e.buf) > maxBufferedField {
		e.flush()
	}
}

func (e *encoder) flush() {
	e.writeUnbuffered(e.buf)
	e.buf = e.buf[:0]
}

func (e *encoder) writeUnbuffered(b []byte) {
	if e.err == nil {
		var n int
		n, e.err = e.w.Write(b)
		e.n += int64(n)
	}
}

// Size returns an upper limit for the bytes that Append writes.
func (r *Record) Size() int {
	const perField = binary.MaxVarintLen64
	n := 1 + 8*perField + len(r.Cluster) + len(r.Topic) + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += 2*perField + len(h.Key) + len(h.Value)
	}
	return n
}

// Decode reads the format of Append. It must use up all of b. Key, value and header values point into b.
func Decode(b []byte) (Record, error) {
	if len(b) > 0 && b[0] > recordFormat && b[0] <= maxRecordFormat {
		return Record{}, ErrNewerFormat
	}
	if len(b) == 0 || b[0] != recordFormat {
		return Record{}, errUnknownFormat
	}

	d := decoder{rest: b[1:]}
	r := Record{Cluster: string(d.readNullableBytes()), Topic: string(d.readNullableBytes())}
	r.Partition, r.Timestamp = int32(d.readVarint()), d.readVarint()
	r.Key, r.Value = d.readNullableBytes(), d.readNullableBytes()

	count := d.readUvarint()
	if count > uint64(len(d.rest))/2 { // each header takes at least two bytes
		return Record{}, errUnknownFormat
	}

	for range count {
		r.Headers = append(r.Headers, policy.RecordHeader{
			Key:   string(d.readNullableBytes()),
			Value: d.readNullableBytes(),
		})
	}

	if d.failed || len(d.rest) > 0 {
		return Record{}, errUnknownFormat
	}
	return r, nil
}

// decoder reads fields. After an error, all reads return zero.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) readUvarint() uint64 {
	v, n := binary.Uvarint(d.rest)
	d.skipVarintBytes(n)
	return v
}

func (d *decoder) readVarint() int64 {
	v, n := binary.Varint(d.rest)
	d.skipVarintBytes(n)
	return v
}

// skipVarintBytes moves past a number of n bytes. n is 0 if the number was cut off, and negative if it was too long.
// Both are errors.
func (d *decoder) skipVarintBytes(n int) {
	if n <= 0 {
		d.failed = true
		d.rest = nil
		return
	}
	d.rest = d.rest[n:]
}

func (d *decoder) readNullableBytes() []byte {
	n := d.readUvarint()
	if n == 0 {
		return nil
	}

	n--
	if n > uint64(len(d.rest)) {
		d.failed = true
		d.rest = nil
		return nil
	}

	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

// Strip removes the payload: key, value and the record's own headers.
func (r *Record) Strip(reason string) {
	r.Key = nil
	r.Value = nil
	ours := r.Headers[:0:0]
	for _, h := range r.Headers[firstAddedHeaderIndex(r.Headers):] {
		if h.Key == HeaderPayload {
			ours = append(ours, policy.RecordHeader{Key: HeaderPayload, Value: []byte(Unavailable)},
				policy.RecordHeader{Key: HeaderMissing, Value: []byte(reason)})
			continue
		}
		ours = append(ours, h)
	}

	r.Headers = ours
	r.Unschedule(NoRetryWithoutPayload)
}
