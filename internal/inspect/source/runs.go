package source

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// run is a sequence of consecutive lines of one stream.
type run struct {
	first, last uint64 // sequence numbers
	from, to    stamp
}

// stamp is the time in the id of an event: milliseconds in a text form that sorts by time.
type stamp [10]byte

func (s stamp) time() time.Time {
	at, _ := auditline.IDTime(s[:])
	return at
}

// place stores the sequence number of a line.
func (s *searcher) place(line *auditline.Line) {
	if !line.Numbered {
		return
	}
	stream := line.Stream
	if !bytes.Equal(stream, s.stream) {
		s.stream = stream
		s.run = nil
		if runs := s.runs[string(stream)]; len(runs) > 0 {
			s.run = runs[len(runs)-1]
		}
	}
	if s.run == nil || line.Seq != s.run.last+1 {
		s.run = &run{first: line.Seq}
		copy(s.run.from[:], line.ID)
		s.runs[string(stream)] = append(s.runs[string(stream)], s.run)
	}
	s.run.last = line.Seq
	copy(s.run.to[:], line.ID)
}

// Stream is the part of one process's log that was read.
type Stream struct {
	ID       string
	From, To time.Time // times of its first and its last line
}

// Streams returns the streams that were read, in order of their ids.
func (l *Search) Streams() (all []Stream) {
	for id, runs := range l.found.runs {
		s := Stream{ID: unquoted(id)}
		for _, r := range runs {
			if from := r.from.time(); s.From.IsZero() || from.Before(s.From) {
				s.From = from
			}
			if to := r.to.time(); to.After(s.To) {
				s.To = to
			}
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b Stream) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// unquoted decodes the content of a JSON string.
func unquoted(content string) string { return auditline.Unquote([]byte(content)) }

// Has reports whether the line of a stream with a number was read.
func (l *Search) Has(stream string, seq uint64) bool {
	for id, runs := range l.found.runs {
		if unquoted(id) == stream && slices.ContainsFunc(runs, func(r *run) bool { return r.first <= seq && seq <= r.last }) {
			return true
		}
	}
	return false
}

// Holes returns the ranges of missing lines inside the streams, in order of time.
func (l *Search) Holes() (holes []coverage.Gap) {
	for stream, runs := range l.found.runs {
		slices.SortFunc(runs, func(a, b *run) int { return cmp.Compare(a.first, b.first) })
		before := runs[0]
		for _, r := range runs[1:] {
			if r.first > before.last+1 {
				holes = append(holes, coverage.MissingEvents(unquoted(stream), r.first-before.last-1, before.to.time(), r.from.time()))
			}
			if r.last > before.last {
				before = r
			}
		}
	}
	slices.SortFunc(holes, func(a, b coverage.Gap) int { return a.From.Compare(b.From) })
	return append(holes, l.damaged...)
}
