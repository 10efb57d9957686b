package source

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// blockSize is how much is read at once, in bytes. Audit lines are shorter than 8 KiB. A longer line than a block
// is read in parts.
const blockSize = 256 << 10

// errCaughtUp is what an input returns before it waits for more.
var errCaughtUp = errors.New("the log has no more lines for now")

// reader is the Source for a stream of bytes.
type reader struct {
	in        io.ReadCloser
	unwrapper unwrapper
	block     []byte
	used      int  // bytes of an incomplete line at the start of block
	midLine   bool // the input begins inside a line, which is skipped
	lines     []byte
	err       error // returned after the lines before it
}

// NewReader returns a Source for the audit events in a text. It skips all other lines. warn may be nil.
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
	if r.midLine {
		_, rest, ended := bytes.Cut(text, []byte("\n"))
		text = rest
		r.midLine = !ended
	}

	end := bytes.LastIndexByte(text, '\n') + 1
	if r.err != nil || (err == errCaughtUp && json.Valid(text[end:])) {
		end = len(text) // the last line may lack its newline
	}

	r.lines = r.lines[:0]
	for line := range bytes.Lines(text[:end]) {
		r.lines = r.unwrapper.appendEventsFromLine(r.lines, bytes.TrimRight(line, "\r\n"))
	}

	if end == 0 && (len(text) == blockSize || r.unwrapper.inLine) {
		r.lines = r.unwrapper.appendEventsFromPartialLine(r.lines, text)
		end = len(text)
	}
	if r.err != nil {
		r.unwrapper.discardPartialObject()
	}
	if err != nil {
		r.unwrapper.warnOfUnreadableTotal()
	}

	r.used = copy(r.block, text[end:])
	return Batch{Lines: r.lines, CaughtUp: err == errCaughtUp}, nil
}

// Close implements Source.
func (r *reader) Close() error { return r.in.Close() }

func (r *reader) warnUser(text string) { r.unwrapper.warnf("%s", text) }

// ReportDamaged warns about lines of a source that could not be parsed. For speed, a source checks only the outline of
// a line that looks untouched, so damage inside it shows later.
func ReportDamaged(s Source, lines int) {
	if s, ok := s.(interface{ warnUser(string) }); ok && lines > 0 {
		s.warnUser(fmt.Sprintf("audit events that are damaged and cannot be read: %d; the result may lack events",
			lines))
	}
}
