package batch

// AppendMarkers appends the offsets of the transaction markers in p.
func AppendMarkers(offsets []int64, p []byte) []int64 {
	for len(p) > 0 {
		_, rest, h, ok := splitFirstBatch(p)
		p = rest
		if ok && h.attributes&controlBit != 0 {
			offsets = append(offsets, h.first)
		}
	}
	return offsets
}
