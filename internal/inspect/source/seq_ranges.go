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

// seqRange is a sequence of consecutive lines of one stream.
type seqRange struct {
	first, last uint64 // sequence numbers
	from, to    idTimestamp
}

// idTimestamp is the time in the id of an event: milliseconds in a text form that sorts by time.
type idTimestamp [10]byte

func (t idTimestamp) toTime() time.Time {
	at, _ := auditline.IDTime(t[:])
	return at
}

// recordSeq stores the sequence number of a line.
func (s *searcher) recordSeq(line *auditline.Line) {
	if !line.Numbered {
		return
	}

	stream := line.Stream
	if !bytes.Equal(stream, s.stream) {
		s.stream = stream
		s.currentRange = nil
		if seqRanges := s.seqRanges[string(stream)]; len(seqRanges) > 0 {
			s.currentRange = seqRanges[len(seqRanges)-1]
		}
	}

	if s.currentRange == nil || line.Seq != s.currentRange.last+1 {
		s.currentRange = &seqRange{first: line.Seq}
		copy(s.currentRange.from[:], line.ID)
		s.seqRanges[string(stream)] = append(s.seqRanges[string(stream)], s.currentRange)
	}

	s.currentRange.last = line.Seq
	copy(s.currentRange.to[:], line.ID)
}

// Stream is the part of one process's log that was read.
type Stream struct {
	ID       string
	From, To time.Time // times of its first and its last line
}

// Streams returns the streams that were read, in order of their ids.
func (search *Search) Streams() (all []Stream) {
	for id, seqRanges := range search.found.seqRanges {
		s := Stream{ID: unescapeJSONString(id)}
		for _, r := range seqRanges {
			if from := r.from.toTime(); s.From.IsZero() || from.Before(s.From) {
				s.From = from
			}
			if to := r.to.toTime(); to.After(s.To) {
				s.To = to
			}
		}
		all = append(all, s)
	}

	slices.SortFunc(all, func(a, b Stream) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// unescapeJSONString decodes the content of a JSON string.
func unescapeJSONString(content string) string { return auditline.Unquote([]byte(content)) }

// Has reports whether the line of a stream with a number was read.
func (search *Search) Has(stream string, seq uint64) bool {
	for id, seqRanges := range search.found.seqRanges {
		if unescapeJSONString(id) == stream && slices.ContainsFunc(seqRanges, func(r *seqRange) bool {
			return r.first <= seq && seq <= r.last
		}) {
			return true
		}
	}
	return false
}

// Holes returns the ranges of missing lines inside the streams, in order of time.
func (search *Search) Holes() (holes []coverage.Gap) {
	for stream, seqRanges := range search.found.seqRanges {
		slices.SortFunc(seqRanges, func(a, b *seqRange) int { return cmp.Compare(a.first, b.first) })
		before := seqRanges[0]
		for _, r := range seqRanges[1:] {
			if r.first > before.last+1 {
				holes = append(holes, coverage.MissingEvents(unescapeJSONString(stream), r.first-before.last-1,
					before.to.toTime(), r.from.toTime()))
			}
			if r.last > before.last {
				before = r
			}
		}
	}

	slices.SortFunc(holes, func(a, b coverage.Gap) int { return a.From.Compare(b.From) })
	return append(holes, search.damaged...)
}
