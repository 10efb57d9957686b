package codec

import "encoding/binary"

// walker is the state of one walk over the fields of a message. The same walk methods read, append and trace. They name
// each field once, in the order of the protocol. There are four kinds of walk:
//
//   - A strict walk is the first pass of Decode. It stops at the first byte that Append would have written differently.
//   - A diagnostic walk is the second pass of Decode, after the first has stopped. It accepts what brokers accept, and
//     records the first problem with its position.
//   - A lenient walk iterates over bytes that Decode has already accepted. It accepts what brokers accept, and records
//     nothing.
//   - An appending walk implements Append.
//
// The methods for the basic types have a fast part, for values that are available in their common encoding. Everything
// else is handled by a separate slow method. Only that one can append, report problems and trace, so normal reading
// does not pay for it. Strict and lenient walks skip over the elements of an array if possible (see shape).
type walker struct {
	fast    []byte // input for the fast parts: the same as in, or nil to force the slow methods
	in      []byte // when reading: the input, up to the end of the current section
	pos     int    // when reading: offset of the next byte
	out     []byte // when appending: the output
	version int16  // the message's version; 0 within an Array, whose elements depend only on their layout
	layout  optionalFields

	appending, strict, stopped bool

	diag *diagnostics // for diagnostic walks: problems, names and the tracer; otherwise nil
}

// optionalFields says which optional fields the elements of an array have. These fields exist only in some messages.
type optionalFields uint8

const (
	hasMaxBytes  optionalFields = 1 << iota // AckPartition has PartitionMaxBytes (ShareFetch v0)
	leaderTagged                            // AckResult has its CurrentLeader in tag 0 (TxnShareAcknowledge)
	layoutCount                             // number of layouts

	builtLayout = hasMaxBytes // for arrays built with Append: has every field, in its normal place
)

func (w *walker) hasOptionalFields(l optionalFields) bool { return w.layout&l != 0 }

// Limits of Kafka 4.4. Kafka 4.1 has only the last one, so input beyond the other two is Tolerated.
const (
	maxElements  = 1_000_000
	maxTags      = 10_000
	maxStringLen = 32_767
)

func (w *walker) walkInt64(name string, v *int64) {
	if p := w.pos; p+8 <= len(w.fast) {
		*v = int64(binary.BigEndian.Uint64(w.fast[p:]))
		w.pos = p + 8
		return
	}
	*v = w.walkIntSlow(name, Int64, *v)
}

func (w *walker) walkInt32(name string, v *int32) {
	if p := w.pos; p+4 <= len(w.fast) {
		*v = int32(binary.BigEndian.Uint32(w.fast[p:]))
		w.pos = p + 4
		return
	}
	*v = int32(w.walkIntSlow(name, Int32, int64(*v)))
}

func (w *walker) walkInt16(name string, v *int16) {
	if p := w.pos; p+2 <= len(w.fast) {
		*v = int16(binary.BigEndian.Uint16(w.fast[p:]))
		w.pos = p + 2
		return
	}
	*v = int16(w.walkIntSlow(name, Int16, int64(*v)))
}

func (w *walker) walkUint16(name string, v *uint16) {
	*v = uint16(w.walkIntSlow(name, Uint16, int64(*v)))
}

func (w *walker) walkInt8(name string, v *int8) { *v = int8(w.walkIntSlow(name, Int8, int64(*v))) }

// walkIntSlow reads or appends an integer of any size. Only uint16 is unsigned.
func (w *walker) walkIntSlow(name string, t Type, v int64) int64 {
	size := t.fixedSize()
	if w.appending {
		for shift := 8 * (size - 1); shift >= 0; shift -= 8 {
			w.out = append(w.out, byte(v>>shift))
		}
		return v
	}

	at := w.pos
	b := w.readBytes(name, size)
	if b == nil {
		return 0
	}

	u := uint64(0)
	for _, c := range b {
		u = u<<8 | uint64(c)
	}

	v = int64(u)
	if t != Uint16 {
		unused := 64 - 8*size
		v = v << unused >> unused
	}
	if w.isTracing() {
		w.diag.traceValue(Field{Name: name, At: at, Type: t, Value: v}, w.pos)
	}
	return v
}

func (w *walker) walkBool(name string, v *bool) {
	if p := w.pos; p < len(w.fast) && w.fast[p] <= 1 {
		*v = w.fast[p] == 1
		w.pos = p + 1
		return
	}
	w.walkBoolSlow(name, v)
}

func (w *walker) walkBoolSlow(name string, v *bool) {
	if w.appending {
		b := byte(0)
		if *v {
			b = 1
		}
		w.out = append(w.out, b)
		return
	}

	at := w.pos
	b := w.readBytes(name, 1)
	if b == nil {
		return
	}

	*v = b[0] != 0
	if b[0] > 1 {
		w.reportTolerated(name, at, "bool byte not 0 or 1: %d", int(b[0]))
	}
	if w.isTracing() {
		w.diag.traceValue(Field{Name: name, At: at, Type: Bool, Value: *v}, w.pos)
	}
}

func (w *walker) walkUUID(name string, v *UUID) {
	if p := w.pos; p+16 <= len(w.fast) {
		*v = UUID(w.fast[p : p+16])
		w.pos = p + 16
		return
	}
	w.walkUUIDSlow(name, v)
}

func (w *walker) walkUUIDSlow(name string, v *UUID) {
	if w.appending {
		w.out = append(w.out, v[:]...)
		return
	}

	at := w.pos
	b := w.readBytes(name, 16)
	if b == nil {
		return
	}

	*v = UUID(b)
	if w.isTracing() {
		w.diag.traceValue(Field{Name: name, At: at, Type: Uuid, Value: *v}, w.pos)
	}
}

// walkString walks a compact string that must not be null. nil is written as an empty string.
func (w *walker) walkString(name string, v *[]byte) { w.walkCompactBytes(name, CompactString, v) }

// walkNullableString walks a compact string. nil is null.
func (w *walker) walkNullableString(name string, v *[]byte) {
	w.walkCompactBytes(name, CompactNullableString, v)
}

// walkNullableBytes walks compact bytes. nil is null.
func (w *walker) walkNullableBytes(name string, v *[]byte) {
	w.walkCompactBytes(name, CompactNullableBytes, v)
}

// walkInt8Array walks a compact array of int8, which is kept as bytes.
func (w *walker) walkInt8Array(name string, v *[]byte) { w.walkCompactBytes(name, CompactInt8Array, v) }

func (w *walker) walkCompactBytes(name string, t Type, v *[]byte) {
	if p := w.pos; p < len(w.fast) {
		// In the common case, the length plus one fits in one byte.
		if n := int(w.fast[p]); n > 0 && n < 0x80 && p+n <= len(w.fast) {
			*v = w.fast[p+1 : p+n : p+n]
			w.pos = p + n
			return
		}
	}
	w.walkCompactBytesSlow(name, t, v)
}

func (w *walker) walkCompactBytesSlow(name string, t Type, v *[]byte) {
	if w.appending {
		w.out = appendCompact(w.out, t, *v)
		return
	}

	at := w.pos
	n, ok := w.readUvarint(name)
	if !ok {
		return
	}

	*v = nil
	limit := t.maxLength()
	exceedsLimit := n > 0 && int64(n)-1 > int64(limit)
	switch {
	case t.isCompactNullable() && n > 1<<31: // brokers read it as a negative number, and subtract one
		w.reportTolerated(name, at, "negative length %d read as null", int(int32(n))-1)
	case n == 0 && !t.isCompactNullable():
		w.failAsAnomalous(name, at, "null for a non-nullable "+t.nounForErrors())
		return
	case exceedsLimit && (t != CompactInt8Array || n > 1<<31):
		w.failAsAnomalous(name, at, t.nounForErrors()+" of %d, more than %d", int(n-1), limit)
		return
	case n > 0:
		if exceedsLimit {
			w.reportTolerated(name, at, t.nounForErrors()+" of %d, more than %d", int(n-1), limit)
		}
		*v = w.readBytes(name, int(n-1))
		if *v == nil {
			return
		}
	}

	if w.isTracing() {
		w.diag.traceValue(Field{Name: name, At: at, Type: t, Value: *v}, w.pos)
	}
}

func appendCompact(out []byte, t Type, v []byte) []byte {
	if v == nil && t.isCompactNullable() {
		return append(out, 0)
	}
	return append(binary.AppendUvarint(out, uint64(len(v))+1), v...)
}

// walkLegacyNullableString walks a string with an int16 length, where -1 means null. Only the client id uses this
// format. Brokers accept any negative length as null.
func (w *walker) walkLegacyNullableString(name string, v *[]byte) {
	if w.appending {
		n := len(*v)
		if *v == nil {
			n = -1
		}
		w.out = append(binary.BigEndian.AppendUint16(w.out, uint16(n)), *v...)
		return
	}

	at := w.pos
	b := w.readBytes(name, 2)
	if b == nil {
		return
	}

	*v = nil
	n := int16(binary.BigEndian.Uint16(b))
	switch {
	case n < -1:
		w.reportTolerated(name, at, "negative length %d read as null", int(n))
	case n >= 0:
		*v = w.readBytes(name, int(n))
		if *v == nil {
			return
		}
	}

	if w.isTracing() {
		w.diag.traceValue(Field{Name: name, At: at, Type: NullableString, Value: *v}, w.pos)
	}
}
