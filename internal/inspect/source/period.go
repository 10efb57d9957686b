package source

import (
	"bytes"
	"io"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

// A plain file is sampled in steps. A binary search would miss lines in logs that somebody has joined.
const (
	sampleStep = 1 << 20
	sampleSize = 24 << 10 // has at least two whole lines
)

// EndOfLog makes FilesSince read only what can have the latest line.
var EndOfLog = time.Unix(1<<40, 0)

// FilesSince is Files, but may leave out lines before a time, unless that is zero. It keeps the last of those, so that
// a hole at the beginning of the period still shows.
func FilesSince(names []string, stdin io.Reader, since time.Time, warn Warn) Source {
	return &fileList{names: names, stdin: stdin, since: since, warn: warn}
}

// withoutRotatedBefore leaves out the files that ackproxy has rotated before a time, except the latest of each log.
func withoutRotatedBefore(files []*File, since time.Time) []*File {
	const stamp = "-2006-01-02T15-04-05.000"
	rotated := map[*File]time.Time{}
	latest := map[string]time.Time{}
	for _, f := range files {
		date := parseFileName(f.Name).date
		at, err := time.Parse(stamp, date[:min(len(date), len(stamp))])
		if err != nil || !at.Before(since) || f.Size() == 0 {
			continue
		}
		rotated[f] = at
		if at.After(latest[f.Log]) {
			latest[f.Log] = at
		}
	}

	return slices.DeleteFunc(slices.Clone(files), func(f *File) bool {
		at, old := rotated[f]
		return old && at.Before(latest[f.Log])
	})
}

// fileSample describes the audit events in a part of a file.
type fileSample struct {
	start  int64 // file offset of the first complete line
	latest time.Time
	seqs   map[string]uint64 // by stream; empty if the part has no line in ackproxy's own form
}

func (f *File) readSampleAt(offset int64, buf []byte) fileSample {
	n, _ := f.handle.ReadAt(buf, offset) // whoever reads the file gets the error
	first := 0
	if offset > 0 {
		first = bytes.IndexByte(buf[:n], '\n') + 1
	}

	s := fileSample{start: offset + int64(first), seqs: map[string]uint64{}}
	for text := range bytes.Lines(buf[first : bytes.LastIndexByte(buf[:n], '\n')+1]) {
		line := auditline.Scan(envelope.Original(text))
		at, ok := line.Written()
		if !ok && LooksLikeEvent(text) {
			return fileSample{}
		}
		if ok {
			s.seqs[string(line.Stream)] = line.Seq
		}
		if at.After(s.latest) {
			s.latest = at
		}
	}

	return s
}

func (s fileSample) endsBefore(at time.Time) bool { return len(s.seqs) > 0 && s.latest.Before(at) }

// isContinuationOf reports whether a sample is a later part of the same log as an earlier one.
func (s fileSample) isContinuationOf(earlier fileSample) bool {
	for stream, seq := range earlier.seqs {
		if s.seqs[stream] > seq {
			return !s.latest.Before(earlier.latest)
		}
	}
	return false
}

// findStartOffset returns the offset of a line that has only lines before since in front of it. It may be 0.
func (f *File) findStartOffset(since time.Time) int64 {
	if since.IsZero() || f.handle == nil || f.Size() < 2*sampleStep {
		return 0
	}

	buf := make([]byte, sampleStep+sampleSize)
	if end := f.readSampleAt(f.Size()-sampleSize, buf[:sampleSize]); end.latest.Before(since) {
		since = end.latest
	}

	previous := f.readSampleAt(0, buf[:sampleSize])
	if !previous.endsBefore(since) {
		return 0
	}

	for offset := int64(sampleStep); offset+sampleStep < f.Size(); offset += sampleStep {
		next := f.readSampleAt(offset, buf[:sampleSize])
		if !next.endsBefore(since) {
			break
		}
		// Where one log ends and another begins, a short third one may lie between them.
		if !next.isContinuationOf(previous) && !f.readSampleAt(offset-sampleStep, buf).endsBefore(since) {
			break
		}
		previous = next
	}

	return previous.start
}
