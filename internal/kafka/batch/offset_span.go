package batch

// MaxOffsetSpan returns how many offsets the largest record batch in p spans.
func MaxOffsetSpan(p []byte) (offsets int64) {
	for len(p) > 0 {
		_, rest, h, ok := splitFirstBatch(p)
		if ok {
			offsets = max(offsets, h.last-h.first+1)
		}
		p = rest
	}
	return offsets
}
