package batch

// Sizes says how large the records and batches of a fetch response are, as they are stored.
type Sizes struct {
	BytesPerOffset    int64 // the average; at least 1
	LargestBatchBytes int64
}

// Measure returns the sizes of the complete batches in p. It returns false if p has no batch with records.
func Measure(p []byte) (sizes Sizes, ok bool) {
	var bytes, offsets int64
	for len(p) > 0 {
		raw, rest, h, isReadable := splitFirstBatch(p)
		p = rest
		if isReadable && h.attributes&controlBit == 0 {
			bytes += int64(len(raw))
			offsets += h.last - h.first + 1
			sizes.LargestBatchBytes = max(sizes.LargestBatchBytes, int64(len(raw)))
		}
	}

	if offsets == 0 {
		return Sizes{}, false
	}
	sizes.BytesPerOffset = (bytes + offsets - 1) / offsets
	return sizes, true
}
