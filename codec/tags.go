package codec

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Tags holds the unknown tagged fields of a struct, unchanged. They survive an edit. Append writes them in the order of
// their numbers. If a number is repeated, it writes only the last one. The zero value has no fields.
type Tags struct {
	raw             []byte // the section without its count
	hasKnownTagZero bool   // tag 0 is a known field of the struct, and not counted here
}

// Len returns the number of fields, including repeated ones. It has to read them all.
func (t Tags) Len() int {
	n := 0
	for range t.All() {
		n++
	}
	return n
}

// All iterates over the number and the data of each field, in order.
func (t Tags) All() iter.Seq2[uint32, []byte] {
	return func(yield func(uint32, []byte) bool) { t.forEachField(yield) }
}

func (t Tags) forEachField(yield func(uint32, []byte) bool) {
	w := walker{fast: t.raw, in: t.raw}
	for w.pos < len(w.in) {
		tag, data := w.readTaggedField()
		if w.stopped || (!(t.hasKnownTagZero && tag == 0) && !yield(tag, data)) {
			return
		}
	}
}

// Append adds a field. If the tags come from a decoded message, they are copied first: the frame is never changed.
func (t *Tags) Append(tag uint32, data []byte) {
	t.raw = appendTaggedField(t.raw[:len(t.raw):len(t.raw)], tag, data)
}

func appendTaggedField(out []byte, tag uint32, data []byte) []byte {
	out = binary.AppendUvarint(out, uint64(tag))
	out = binary.AppendUvarint(out, uint64(len(data)))
	return append(out, data...)
}

// walkTags walks the tagged fields of a struct that has no known ones.
func (w *walker) walkTags(t *Tags) {
	if p := w.pos; p < len(w.fast) && w.fast[p] == 0 {
		*t = Tags{}
		w.pos = p + 1
		return
	}
	w.walkTagsSlow(t)
}

func (w *walker) walkTagsSlow(t *Tags) { w.walkTagsWithKnownField(t, false, nil) }

// walkTagsWithKnownField walks the tagged fields of a struct that knows tag 0. walkField walks that one. isSet says
// whether to write it; it is left out if it has its default value. TxnShareAcknowledgeResponse documents which input is
// accepted.
func (w *walker) walkTagsWithKnownField(t *Tags, isSet bool, walkField func()) {
	if w.appending {
		w.appendTags(*t, isSet, walkField)
		return
	}

	n, ok := w.readTagCount()
	start := w.pos
	unknown := false
	last := int64(-1)
	for ; ok && n > 0; n-- {
		at := w.pos
		tag, data := w.readTaggedField()
		if w.stopped {
			return
		}
		if int64(tag) <= last {
			w.reportTolerated("_tags", at, "tags not ascending: %d after %d", int(tag), int(last))
		}

		last = max(last, int64(tag))
		known := walkField != nil && tag == 0
		if w.isTracing() {
			w.traceTagged(at, tag, data, known)
		}
		if known {
			w.readFieldWithin(data, walkField)
		} else {
			unknown = true
		}

		ok = !w.stopped
	}

	*t = Tags{}
	if unknown {
		*t = Tags{raw: w.in[start:w.pos:w.pos], hasKnownTagZero: walkField != nil}
	}
}

func (w *walker) readTagCount() (int, bool) {
	at := w.pos
	n, ok := w.readUvarint("_tags")
	if !ok {
		return 0, false
	}
	if int32(n) < 0 { // brokers read it as negative; since 4.2 they refuse it
		w.reportTolerated("_tags", at, "negative tag count %d read as 0", int(int32(n)))
		n = 0
	}
	if n > maxTags {
		w.reportTolerated("_tags", at, "%d tagged fields, more than %d", int(n), maxTags)
	}
	if left := len(w.in) - w.pos; int(n) > left/2 {
		w.failAsAnomalous("_tags", at, "tag count over the bytes left: %d fields, %d bytes", int(n), left)
	}

	if w.isTracing() {
		w.diag.traceValue(Field{Name: "_tags", At: at, Type: TagSection, Value: int64(n)}, w.pos)
	}
	return int(n), !w.stopped
}

// traceTagged reports a tagged field. For a known one, it reports only the number and the size, because the field
// reports itself.
func (w *walker) traceTagged(at int, tag uint32, data []byte, isKnownTag bool) {
	if isKnownTag {
		w.diag.traceValue(Field{Name: "_tags", At: at, Type: TagHeader, Value: int64(tag)}, w.pos-len(data))
	} else {
		w.diag.traceValue(Field{Name: "_tags", At: at, Type: TaggedField, Tag: int64(tag), Value: data}, w.pos)
	}
}

func (w *walker) readTaggedField() (tag uint32, data []byte) {
	tag, _ = w.readUvarint("_tags")
	size, ok := w.readUvarint("_tags")
	if !ok {
		return 0, nil
	}
	return tag, w.readBytes("_tags", int(size))
}

// readFieldWithin calls readField to read data, the bytes that were taken last. It cannot read beyond them.
func (w *walker) readFieldWithin(data []byte, readField func()) {
	end := w.pos
	in := w.in
	fast := w.fast
	w.pos = end - len(data)

	w.in = in[:end]
	if fast != nil {
		w.fast = w.in
	}

	readField()
	if w.pos != end {
		w.failAsAnomalous("_tags", w.pos, "tagged field of %d bytes, of which %d are left", len(data), end-w.pos)
	}

	w.in = in
	if !w.stopped {
		w.fast = fast
	}
}

// reportRedundantDefaultTag records a known tagged field that has its default value. A writer would have left it out.
func (w *walker) reportRedundantDefaultTag(name string, at int, isDefault bool) {
	if isDefault && !w.appending && !w.stopped {
		w.reportTolerated(name, at, "tagged field at its default")
	}
}

func (w *walker) appendTags(t Tags, hasKnownField bool, writeKnownField func()) {
	list := t.sortedUniqueFields(writeKnownField != nil)
	n := 0
	if hasKnownField {
		n = 1
	}

	w.out = binary.AppendUvarint(w.out, uint64(len(list)+n))
	if hasKnownField {
		w.out = append(w.out, 0)
		start := len(w.out)
		writeKnownField()
		size := binary.AppendUvarint(nil, uint64(len(w.out)-start))
		w.out = slices.Insert(w.out, start, size...)
	}

	for _, f := range list {
		w.out = appendTaggedField(w.out, f.tag, f.data)
	}
}

type taggedField struct {
	tag  uint32
	data []byte
}

// sortedUniqueFields returns the fields in ascending order, with only the last one for each number. If known is true,
// it leaves out number 0.
func (t Tags) sortedUniqueFields(omitTagZero bool) []taggedField {
	var list []taggedField
	for tag, data := range t.All() {
		if !(omitTagZero && tag == 0) {
			list = append(list, taggedField{tag: tag, data: data})
		}
	}
	slices.SortStableFunc(list, func(a, b taggedField) int { return cmp.Compare(a.tag, b.tag) })
	slices.Reverse(list) // so that the last field for each number comes first, because CompactFunc keeps the first one
	list = slices.CompactFunc(list, func(a, b taggedField) bool { return a.tag == b.tag })
	slices.Reverse(list)
	return list
}
