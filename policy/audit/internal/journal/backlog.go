package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	segmentSuffix = ".jsonl"
	// segmentsPerBacklog sets the size of a segment. Room becomes free one segment at a time.
	segmentsPerBacklog = 16
	positionName       = "position"
	positionFormat     = "%016d %016d\n"
)

// Backlog is a bounded queue of lines on disk. It is not safe for concurrent use.
//
// It is a directory of numbered segments, which are ordinary audit files. The file named position has the number of a
// segment, and the offset of the first line in it that is not sent yet. Nothing is created until there are lines.
type Backlog struct {
	dir      *Dir
	name     string
	limit    int64
	position *file // nil until there is a position to store

	segments []*segment // oldest first
	next     uint64     // number of the next segment
	offset   int64      // of the first waiting line, in segments[0]
	size     int64      // of all segments
	lost     error      // why the next run would not find the segments; nil if it would
}

type segment struct {
	*file
	number uint64
	size   int64
	sealed bool // nothing may be appended: it is large enough, or it may end within a line
}

// Backlog opens the backlog with a name. The caller must call Close.
func (d *Dir) Backlog(name string, maxBytes int64) (*Backlog, error) {
	b := &Backlog{dir: d, name: name, limit: maxBytes, next: 1}
	if !d.IsOpen() {
		return b, nil
	}
	if err := b.load(); err != nil {
		b.closeFiles()
		return nil, err
	}
	return b, nil
}

// Backlogs returns the names of all backlogs in the directory.
func (d *Dir) Backlogs() (names []string) {
	if !d.IsOpen() {
		return nil
	}
	entries, _ := os.ReadDir(d.Path("")) // opening a file reports what is wrong
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

func (b *Backlog) load() error {
	entries, err := os.ReadDir(b.Path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var current, offset uint64
	text, _ := os.ReadFile(filepath.Join(b.Path(), positionName))
	if _, err := fmt.Sscanf(string(text), "%d %d\n", &current, &offset); err != nil {
		current = 0 // everything is sent again, and readers ignore repeated lines
	}
	b.next = current + 1
	for _, e := range entries {
		number, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), segmentSuffix), 10, 63)
		if err != nil {
			continue
		}
		f, err := b.dir.open(filepath.Join(b.name, e.Name()), 0)
		if err != nil {
			return err
		}
		s := &segment{file: f, number: number, size: f.info.Size(), sealed: true}
		b.segments = append(b.segments, s)
		b.size += s.size
		b.next = max(b.next, number+1)
		if len(b.segments) == 1 && number == current && offset <= uint64(s.size) {
			b.offset = int64(offset)
		}
	}
	return nil
}

// Append adds whole lines: all of them, or none.
func (b *Backlog) Append(lines []byte) error {
	n := int64(len(lines))
	if b.lost != nil {
		return b.lost
	}
	if b.size+n > b.limit {
		return ErrFull
	}
	s, err := b.active()
	if err != nil {
		return err
	}
	if _, err := s.WriteAt(lines, s.size); err != nil {
		s.sealed = s.Truncate(s.size) != nil
		return err
	}
	s.size += n
	s.sealed = s.size >= b.limit/segmentsPerBacklog
	b.size += n
	return nil
}

// active returns the segment to append to.
func (b *Backlog) active() (*segment, error) {
	if n := len(b.segments); n > 0 && !b.segments[n-1].sealed {
		return b.segments[n-1], nil
	}
	f, err := b.dir.open(filepath.Join(b.name, fmt.Sprintf("%016d%s", b.next, segmentSuffix)), os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	s := &segment{file: f, number: b.next}
	b.segments = append(b.segments, s)
	b.next++
	return s, nil
}

// Damage is a part of a backlog that has no lines.
type Damage struct {
	Bytes int64
	// Torn says that the part is the start of a line that a crash has cut off. The record of that line is recovered.
	Torn bool
	Err  error
}

// Peek reads the oldest lines into buf, which must be longer than any line. If the backlog begins with something else,
// it returns that instead. The caller passes the size of either to Discard. Waiting must not be 0.
func (b *Backlog) Peek(buf []byte) ([]byte, *Damage) {
	b.trim()
	s := b.segments[0]
	rest := s.size - b.offset
	n, err := s.ReadAt(buf[:min(int64(len(buf)), rest)], b.offset)
	text := buf[:n]
	intact := text
	if zero := bytes.IndexByte(text, 0); zero >= 0 {
		intact = text[:zero]
	}
	if end := bytes.LastIndexByte(intact, '\n') + 1; end > 0 {
		return text[:end], nil
	}

	if err != nil {
		s.sealed = true
		return nil, &Damage{Bytes: rest, Err: fmt.Errorf("%s was cut or cannot be read: %w", s.path(), err)}
	}
	damage := &Damage{Bytes: int64(n), Err: fmt.Errorf("%s is damaged, as after a power cut", s.path())}
	if end := bytes.IndexByte(text, '\n') + 1; end > 0 {
		damage.Bytes = int64(end)
	}
	damage.Torn = len(intact) == n && int64(n) == rest
	return nil, damage
}

// Discard removes the first n bytes. They may be in several segments.
func (b *Backlog) Discard(n int64) error {
	b.offset += n
	b.trim()
	if len(b.segments) == 0 {
		return nil
	}
	return b.storePosition()
}

func (b *Backlog) storePosition() (err error) {
	if b.position == nil {
		b.position, err = b.dir.open(filepath.Join(b.name, positionName), 0)
		if err != nil {
			return err
		}
	}
	_, err = b.position.WriteAt(fmt.Appendf(nil, positionFormat, b.segments[0].number, b.offset), 0)
	return err
}

// trim removes the sealed segments that are sent.
func (b *Backlog) trim() {
	for len(b.segments) > 0 && b.segments[0].sealed && b.offset >= b.segments[0].size {
		s := b.segments[0]
		b.segments[0] = nil
		b.segments = b.segments[1:]
		b.offset -= s.size
		b.size -= s.size
		_ = s.remove() // if it stays, the next run sends it again, and readers ignore repeated lines
	}
}

// Tail returns up to n bytes from the end of the backlog, whether or not they are sent.
func (b *Backlog) Tail(n int64) []byte {
	for i := len(b.segments) - 1; i >= 0; i-- {
		s := b.segments[i]
		end := make([]byte, min(n, s.size))
		read, _ := s.ReadAt(end, s.size-int64(len(end))) // Peek reports errors
		if bytes.IndexByte(end[:read], '\n') >= 0 {
			return end[:read]
		}
	}
	return nil
}

// Check puts back files that were removed or replaced. It still has their content, because it holds them open.
func (b *Backlog) Check() error {
	b.lost = nil
	restored := false
	for _, s := range b.segments {
		if s.inPlace() {
			continue
		}
		if err := b.restore(s); err != nil {
			b.lost = fmt.Errorf("%s was removed or replaced, and cannot be written again: %w", s.path(), err)
			return b.lost
		}
		restored = true
	}
	if restored {
		b.dir.report(fmt.Errorf("files in %s were removed or replaced; they were written again", b.Path()))
	}
	if len(b.segments) == 0 || b.position == nil || b.position.inPlace() {
		return nil
	}
	_ = b.position.Close() // the file is of no use
	b.position = nil
	return b.storePosition()
}

func (b *Backlog) restore(s *segment) error {
	f, err := b.dir.open(s.name, os.O_TRUNC)
	if err != nil {
		return err
	}
	if _, err := io.Copy(f, io.NewSectionReader(s, 0, s.size)); err != nil {
		return errors.Join(err, f.remove())
	}
	_ = s.Close() // it has no name any more
	s.file = f
	return nil
}

// Waiting returns the size of the lines that are not sent yet.
func (b *Backlog) Waiting() int64 { return b.size - b.offset }

// Limit returns the most bytes that the backlog takes.
func (b *Backlog) Limit() int64 { return b.limit }

// Durable reports whether the next run would find the lines, as of the last Check. It asks the disk.
func (b *Backlog) Durable() bool { return b.lost == nil && b.dir.writable() }

// Path returns the backlog's directory.
func (b *Backlog) Path() string { return b.dir.Path(b.name) }

// Close closes the files. A backlog without waiting lines leaves nothing on disk.
func (b *Backlog) Close() error {
	b.closeFiles()
	if b.Waiting() > 0 || !b.dir.IsOpen() || b.dir.Check() != nil {
		return nil
	}
	return os.RemoveAll(b.Path())
}

func (b *Backlog) closeFiles() {
	for _, s := range b.segments {
		_ = s.Close() // write errors were reported when they happened
	}
	if b.position != nil {
		_ = b.position.Close()
	}
}
