package audit

import (
	"bufio"
	"io"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
)

// Reader reads a log, event by event.
type Reader struct{ r *bufio.Reader }

// NewReader returns a Reader for r. It does not close r.
func NewReader(r io.Reader) *Reader { return &Reader{bufio.NewReaderSize(r, 2*line.MaxLine)} }

// Next returns the next event. At the end it returns io.EOF. If the log ends within a line, as in a file that is still
// being written, it returns io.ErrUnexpectedEOF.
func (r *Reader) Next() (*event.Event, error) {
	line, err := r.r.ReadBytes('\n')
	switch {
	case err == io.EOF && len(line) > 0:
		return nil, io.ErrUnexpectedEOF
	case err != nil:
		return nil, err
	}
	return event.Parse(line)
}

// ErrorName returns Kafka's name for an error code, such as "NONE" for 0. It returns "" for a code that this release
// does not know.
func ErrorName(code int16) string { return join.ErrorName(code) }

// TypeName returns the name of an acknowledgement type: gap, accept, release, reject, renew, or other(n).
func TypeName(t int8) string { return join.TypeName(t) }
