package codec

import "math/bits"

// readBytes returns the next n bytes, or nil if there are fewer.
func (w *walker) readBytes(name string, n int) []byte {
	if w.stopped {
		return nil
	}
	p := w.pos
	if left := len(w.in) - p; n > left {
		w.failAsAnomalous(name, p, "short read: %d bytes wanted, %d left", n, left)
		return nil
	}
	w.pos = p + n
	return w.in[p : p+n : p+n]
}

// readUvarint reads an unsigned varint. It has at most five bytes, and brokers use 32 bits of it.
func (w *walker) readUvarint(name string) (uint32, bool) {
	if w.stopped {
		return 0, false
	}

	at := w.pos
	v := uint32(0)
	for i := range 5 {
		if at+i >= len(w.in) {
			w.failAsAnomalous(name, at, "short read: %d bytes wanted, %d left", i+1, i)
			return 0, false
		}

		b := w.in[at+i]
		v |= uint32(b&0x7f) << (7 * i)
		if b >= 0x80 {
			continue
		}

		w.pos = at + i + 1
		switch {
		case i == 4 && b > 0x0f:
			w.reportTolerated(name, at, "uvarint over 32 bits: %d too many", bits.Len8(b)-4)
		case b == 0 && i > 0:
			w.reportTolerated(name, at, "uvarint not minimal: %d bytes", i+1)
		}
		return v, !w.stopped
	}

	w.failAsAnomalous(name, at, "uvarint over 32 bits")
	return 0, false
}

// readArrayLen reads the length of a compact array. Each element takes at least minElementSize bytes.
func (w *walker) readArrayLen(name string, minElementSize int) (int, bool) {
	if p := w.pos; p < len(w.fast) {
		if n := int(w.fast[p]) - 1; n >= 0 && n < 0x7f && n*minElementSize < len(w.fast)-p {
			w.pos = p + 1
			return n, true
		}
	}

	at := w.pos
	n, ok := w.readUvarint(name)
	if !ok {
		return 0, false
	}

	switch left := len(w.in) - w.pos; {
	case n == 0:
		w.failAsAnomalous(name, at, "null for a non-nullable array")
	case int(n-1) > left/minElementSize:
		w.failAsAnomalous(name, at, "array count over the bytes left: %d elements, %d bytes", int(n-1), left)
	default:
		if n-1 > maxElements {
			w.reportTolerated(name, at, "array of %d elements, more than %d", int(n-1), maxElements)
		}
		return int(n - 1), !w.stopped
	}

	return 0, false
}

// reportTolerated records something that brokers accept but that Append would not write. It ends a strict walk.
func (w *walker) reportTolerated(name string, at int, format string, args ...int) {
	if w.strict {
		w.stop()
	}
	if w.diag != nil {
		w.diag.recordProblem(Tolerated, name, at, format, args)
	}
}

// failAsAnomalous records something that brokers refuse, and ends the walk.
func (w *walker) failAsAnomalous(name string, at int, format string, args ...int) {
	if w.diag != nil && !w.stopped {
		w.diag.recordProblem(Anomalous, name, at, format, args)
	}
	w.stop()
}

// stop ends the walk. All later reads return zero values.
func (w *walker) stop() {
	w.stopped = true
	w.fast = nil
}
