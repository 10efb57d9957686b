package batch

import "fmt"

// ErrMarker means that an offset has the marker that ends a transaction. It wraps ErrNoRecord.
var ErrMarker = fmt.Errorf("a transaction marker: %w", ErrNoRecord)

// ReadableEndOffset returns the offset after the last batch at the beginning of p that this package can read. Before
// it, an offset that no batch has is certain to have no record.
func ReadableEndOffset(p []byte) (end int64) {
	for {
		_, rest, h, ok := splitFirstBatch(p)
		if !ok {
			return end
		}
		p = rest
		end = h.last + 1
	}
}

// IsMarker reports whether p has a transaction marker at an offset.
func IsMarker(p []byte, offset int64) bool {
	for len(p) > 0 {
		_, rest, h, ok := splitFirstBatch(p)
		if ok && h.last >= offset {
			return h.first <= offset && h.attributes&controlBit != 0
		}
		p = rest
	}
	return false
}
