package sink

import (
	"bytes"
	"io"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

// formatWriter writes audit events in one format.
type formatWriter interface {
	// writeTo is destination.writeLines. It counts the bytes of the original events, because the cursor has those.
	writeTo(to io.Writer, lines []byte) (int, error)
}

func newFormatWriter(out lineWriter, inEnvelopes bool) formatWriter {
	if inEnvelopes {
		return &envelopeWriter{out: out}
	}
	return &out
}

// envelopeWriter puts each audit event in an envelope.
type envelopeWriter struct {
	out lineWriter
	buf []byte
	// pending has the envelopes of the next events. A pipe takes a few at a time, and the others need not be made
	// again.
	pending []byte
}

func (w *envelopeWriter) writeTo(to io.Writer, lines []byte) (written int, err error) {
	if len(w.pending) == 0 {
		w.buf = w.buf[:0]
		for line := range bytes.Lines(lines) {
			w.buf = envelope.Append(w.buf, line)
		}
		w.pending = w.buf
	}

	n, err := w.out.writeTo(to, w.pending)
	for range bytes.Lines(w.pending[:n]) {
		written += bytes.IndexByte(lines[written:], '\n') + 1
	}

	w.pending = w.pending[n:]
	if err != nil {
		w.pending = nil // the caller reads its cursor again, and may get fewer events
	}
	return written, err
}
