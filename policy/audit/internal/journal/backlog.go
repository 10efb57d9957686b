package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
)

const (
	segmentSuffix = ".jsonl"
	// segmentsPerBacklog sets the size of a segment. Room becomes free one segment at a time.
	segmentsPerBacklog = 16
	positionFormat     = "%016d %016d\n"
)

// Backlog is a bounded queue of lines, for one goroutine that appends and one that reads.
//
// On disk it is a directory of numbered segments, which are ordinary audit files. The file named position has the
// number of a segment, and the offset of the first line in it that is not sent yet.
type Backlog struct {
	dir      string // empty: the lines are in memory
	limit    int64
	position *os.File

	mu       sync.Mutex
	segments []*segment // oldest first
	next     uint64     // number of the next segment
	offset   int64      // of the first waiting line, in segments[0]
	size     int64      // of all segments
	full     bool       // the last lines did not fit
}

type segment struct {
	number uint64
	size   int64
	sealed bool     // nothing may be appended, because it may end within a line
	file   *os.File // nil: the lines are in data
	data   []byte
}

// OpenBacklog opens or creates the backlog in dir. With an empty dir, it keeps the lines in memory.
func OpenBacklog(dir string, maxBytes int64) (*Backlog, error) {
	b := &Backlog{dir: dir, limit: maxBytes}
	if dir == "" {
		return b, nil
	}
	if err := b.load(); err != nil {
		b.closeFiles()
		return nil, err
	}
	return b, nil
}

func (b *Backlog) load() (err error) {
	if err := os.MkdirAll(b.dir, dirMode); err != nil {
		return err
	}
	if b.position, err = openFile(b.dir, "position"); err != nil {
		return err
	}
	var at, offset uint64
	if _, err := fmt.Fscanf(b.position, "%d %d\n", &at, &offset); err != nil {
		at, offset = 0, 0 // everything is sent again, and readers ignore repeated lines
	}
	b.next = at + 1
	entries, err := os.ReadDir(b.dir)
	for _, e := range entries {
		number, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), segmentSuffix), 10, 63)
		if err != nil {
			continue
		}
		s := &segment{number: number, sealed: true}
		if s.file, err = openFile(b.dir, e.Name()); err != nil {
			return err
		}
		b.segments = append(b.segments, s)
		if s.size, err = s.file.Seek(0, io.SeekEnd); err != nil {
			return err
		}
		b.size, b.next = b.size+s.size, max(b.next, number+1)
		if len(b.segments) == 1 && number == at && offset <= uint64(s.size) {
			b.offset = int64(offset)
		}
	}
	return err
}

// Append adds whole lines: all of them, or none. After ErrFull nothing fits, not even no lines, until a quarter of the
// room is free. Otherwise an overload would produce single lines and gaps in turn.
// An eighth of the room is for urgent lines only.
func (b *Backlog) Append(lines []byte, urgent bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, room := int64(len(lines)), b.limit-b.limit/8
	if urgent {
		room = b.limit
	} else if b.full {
		room -= room / 4
	}
	if b.full = b.size+n > room; b.full {
		return ErrFull
	}
	if n == 0 {
		return nil
	}
	s, err := b.active()
	if err != nil {
		return err
	}
	if s.file == nil {
		s.data = append(s.data, lines...)
	} else if _, err := s.file.WriteAt(lines, s.size); err != nil {
		s.sealed = s.file.Truncate(s.size) != nil
		return err
	}
	s.size, b.size = s.size+n, b.size+n
	s.sealed = s.size >= b.limit/segmentsPerBacklog
	return nil
}

// active returns the segment to append to.
func (b *Backlog) active() (s *segment, err error) {
	if n := len(b.segments); n > 0 && !b.segments[n-1].sealed {
		return b.segments[n-1], nil
	}
	s = &segment{number: b.next}
	if b.dir != "" {
		if s.file, err = openFile(b.dir, fmt.Sprintf("%016d%s", s.number, segmentSuffix)); err != nil {
			return nil, err
		}
	}
	b.segments, b.next = append(b.segments, s), b.next+1
	return s, nil
}

// Peek reads the oldest lines into buf. After they are sent, the caller passes n to Discard. n also counts the bytes of
// a line that a crash has cut off.
func (b *Backlog) Peek(buf []byte) (lines []byte, n int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.trim(); err != nil || len(b.segments) == 0 {
		return nil, 0, err
	}
	s := b.segments[0]
	buf = buf[:min(int64(len(buf)), s.size-b.offset)]
	if s.file == nil {
		copy(buf, s.data[b.offset:])
	} else if _, err := s.file.ReadAt(buf, b.offset); err != nil {
		return nil, 0, err
	}
	if end := bytes.LastIndexByte(buf, '\n') + 1; end > 0 {
		return buf[:end], int64(end), nil
	}
	return nil, int64(len(buf)), nil
}

// Discard removes what Peek has returned.
func (b *Backlog) Discard(n int64) (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.offset += n; b.position != nil && n > 0 {
		_, err = b.position.WriteAt(fmt.Appendf(nil, positionFormat, b.segments[0].number, b.offset), 0)
	}
	return errors.Join(err, b.trim())
}

// trim removes the sealed segments that are sent.
func (b *Backlog) trim() (err error) {
	for len(b.segments) > 0 && b.segments[0].sealed && b.offset >= b.segments[0].size {
		s := b.segments[0]
		b.segments[0] = nil
		b.segments, b.offset, b.size = b.segments[1:], 0, b.size-s.size
		if s.file != nil {
			err = errors.Join(err, s.file.Close(), os.Remove(s.file.Name()))
		}
	}
	return err
}

// Waiting returns the size of the lines that are not sent yet.
func (b *Backlog) Waiting() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.size - b.offset
}

// Dir returns the directory, or "" if the lines are in memory.
func (b *Backlog) Dir() string { return b.dir }

// Close closes the files. A backlog without waiting lines leaves nothing on disk.
func (b *Backlog) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closeFiles()
	if b.limit = 0; b.dir != "" && b.size == b.offset {
		return os.RemoveAll(b.dir)
	}
	return nil
}

func (b *Backlog) closeFiles() {
	for _, s := range b.segments {
		s.file.Close() // a nil file is fine
	}
	b.position.Close()
}
