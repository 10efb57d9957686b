// Package source reads audit logs from wherever they are, and finds the events about a record. Start with Source, and
// then Search.
package source

import (
	"fmt"
	"io"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Source yields the lines of an audit log. Only one goroutine may use it. A Source that can wait gets a context when it
// is opened.
type Source interface {
	// Next waits for the next batch. At the end of the log, it returns io.EOF. With an error there is no batch.
	Next() (Batch, error)
	io.Closer
}

// Batch is a part of a log.
type Batch struct {
	// Lines has whole lines, or none. Each begins with event.Prefix and ends with a newline. They are valid until the
	// next call of Next.
	Lines []byte
	// Missed is the number of lines before these that were gone before they could be read.
	Missed uint64
	// Damaged names a file whose remaining lines cannot be read, or is empty.
	Damaged string
	// CaughtUp says that the log has no more lines for now. The first such batch ends the backlog.
	CaughtUp bool
}

// Warn receives what a user should know about a log that can still be read.
type Warn func(text string)

// Each calls do for every batch, until the log ends or there is an error.
func Each(s Source, do func(Batch) error) error {
	for {
		b, err := s.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = do(b)
		}
		if err != nil {
			return err
		}
	}
}

// Backlog returns a Source that ends where s would begin to wait for new lines.
func Backlog(s Source) Source { return &backlogSource{Source: s} }

type backlogSource struct {
	Source
	ended bool
}

// Next implements Source.
func (s *backlogSource) Next() (Batch, error) {
	if s.ended {
		return Batch{}, io.EOF
	}
	b, err := s.Source.Next()
	s.ended = b.CaughtUp
	return b, err
}

// SkippedLine returns the control event that stands for missed lines.
func SkippedLine(missed uint64) []byte {
	return fmt.Appendf(nil, `%s"type":%q,"control":{"kind":%q,"lines":%d}}`+"\n",
		event.Prefix, event.TypeControl, event.KindSkipped, missed)
}
