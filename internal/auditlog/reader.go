package auditlog

import (
	"bytes"
	"errors"
	"io"
)

// blockSize is how much is read at once, in bytes. Audit lines are shorter than 8 KiB. Longer lines than a block are
// skipped.
const blockSize = 256 << 10

// errCaughtUp is what an input returns before it waits for more.
var errCaughtUp = errors.New("the log has no more lines for now")

// reader is the Source for a stream of bytes.
type reader struct {
	in        io.ReadCloser
	unwrapper unwrapper
	block     []byte
	used      int  // bytes of an incomplete line at the start of block
	overlong  bool // a skipped line continues
	lines     []byte
	err       error // returned after the lines before it
}

// NewReader returns a Source for the audit lines in a text. It skips all other lines. warn may be nil.
func NewReader(in io.Reader, warn Warn) Source { return newReader(io.NopCloser(in), warn) }

func newReader(in io.ReadCloser, warn Warn) *reader {
	return &reader{in: in, unwrapper: unwrapper{warn: warn}, block: make([]byte, blockSize)}
}

// Next implements Source.
func (r *reader) Next() (Batch, error) {
	if r.err != nil {
		return Batch{}, r.err
	}
	n, err := r.in.Read(r.block[r.used:])
	if err != errCaughtUp {
		r.err = err
	}
	text := r.block[:r.used+n]
	if r.overlong {
		_, rest, ended := bytes.Cut(text, []byte("\n"))
		text, r.overlong = rest, !ended
	}
	end := bytes.LastIndexByte(text, '\n') + 1
	switch {
	case r.err != nil:
		end = len(text) // the last line may lack its newline
	case end == 0 && len(text) == blockSize:
		text, r.overlong = nil, true
	}
	r.lines = r.lines[:0]
	for line := range bytes.Lines(text[:end]) {
		r.lines = r.unwrapper.append(r.lines, bytes.TrimRight(line, "\r\n"))
	}
	r.used = copy(r.block, text[end:])
	return Batch{Lines: r.lines, CaughtUp: err == errCaughtUp}, nil
}

// Close implements Source.
func (r *reader) Close() error { return r.in.Close() }
