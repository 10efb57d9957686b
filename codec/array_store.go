package codec

import (
	"encoding/binary"
	"math"
)

// Store appends the array in a form that Load reads: its layout, the number of its elements, and their bytes. It
// decodes nothing. The audit's journal keeps this form on disk, so it must not change.
func (a Array[T]) Store(dst []byte) []byte {
	dst = append(dst, byte(a.layout))
	dst = binary.AppendUvarint(dst, uint64(a.n))
	dst = binary.AppendUvarint(dst, uint64(len(a.raw)))
	return append(dst, a.raw...)
}

// Load points a at what Store has appended at the start of b. It returns the size of that, or 0 if b does not
// begin with an array.
func (a *Array[T]) Load(b []byte) int {
	if len(b) == 0 || optionalFields(b[0]) >= layoutCount {
		return 0
	}

	elements, elementsSize := binary.Uvarint(b[1:])
	if elementsSize <= 0 || elements > math.MaxInt32 {
		return 0
	}

	length, lengthSize := binary.Uvarint(b[1+elementsSize:])
	start := 1 + elementsSize + lengthSize
	if lengthSize <= 0 || length > uint64(len(b)-start) {
		return 0
	}

	end := start + int(length)
	*a = Array[T]{raw: b[start:end:end], n: int32(elements), layout: optionalFields(b[0])}
	return end
}
