package journal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	segmentSuffix = ".jsonl"
	// segmentsPerBacklog sets the size of a segment. Space becomes free one segment at a time.
	segmentsPerBacklog = 16
	// maxSegmentBytes limits the time that the compression of one segment takes.
	maxSegmentBytes = 32 << 20
	positionName    = "position"
	positionFormat  = "%016d %016d\n"
)

// Backlog is a bounded queue of lines on disk. It is not safe for concurrent use.
//
// It is a directory of numbered segments, which are ordinary audit files. The file named position has the number of a
// segment, and the offset of the first line in it that is not sent yet. Nothing is created until there are lines.
//
// The oldest segments of a long backlog are compressed, and have a second directory of the same form. Sizes and offsets
// are those of the text, unless a name says "disk".
type Backlog struct {
	dir      *Dir
	name     string
	limit    int64
	position *file // nil until there is a position to store

	segments    []*segment // oldest first, so the compressed ones come before the others
	nextNumber  uint64
	unsentBytes int64 // total for all segments
	diskSize    int64 // total for all segments
	lostErr     error // why the next run would not find the segments; nil if it would

	codec          frameCodec
	compressFailed bool // since the last Repair
}

type segment struct {
	*file
	number   uint64
	size     int64
	sent     int64 // offset of the first waiting line
	diskSize int64
	sealed   bool // nothing may be appended: it is large enough, or it may end within a line

	compressed bool
	frameEnds  []uint32 // offsets in a compressed file; nil if its index is damaged
}

func (s *segment) unsentBytes() int64 { return s.size - s.sent }

// OpenBacklog opens the backlog with a name. The caller must call Close.
func (d *Dir) OpenBacklog(name string, maxBytes int64) (*Backlog, error) {
	b := &Backlog{dir: d, name: name, limit: maxBytes, nextNumber: 1}
	if !d.IsOpen() {
		return b, nil
	}
	if err := b.loadSegments(); err != nil {
		b.closeFiles()
		return nil, err
	}
	return b, nil
}

// OtherBacklogs returns the paths of the backlogs that have none of these names.
func (d *Dir) OtherBacklogs(names []string) (paths []string) {
	if !d.IsOpen() {
		return nil
	}

	for _, parent := range []string{d.Path(""), d.Path(compressedDir)} {
		entries, _ := os.ReadDir(parent) // opening a file reports what is wrong
		for _, e := range entries {
			if e.IsDir() && e.Name() != compressedDir && !slices.Contains(names, e.Name()) {
				paths = append(paths, filepath.Join(parent, e.Name()))
			}
		}
	}
	return paths
}

func (b *Backlog) loadSegments() error {
	if err := b.loadSegmentsFromDir(b.compressedDirName(), compressedSuffix); err != nil {
		return err
	}
	if err := b.loadSegmentsFromDir(b.name, segmentSuffix); err != nil {
		return err
	}
	b.finishInterruptedCompression()
	return nil
}

// loadSegmentsFromDir appends the segments of one of the two directories.
func (b *Backlog) loadSegmentsFromDir(name, suffix string) error {
	entries, err := os.ReadDir(b.dir.Path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}

	var current, offset uint64
	text, _ := os.ReadFile(b.dir.Path(filepath.Join(name, positionName)))
	if _, err := fmt.Sscanf(string(text), "%d %d\n", &current, &offset); err != nil {
		current = 0 // everything is sent again, and readers ignore repeated lines
	}

	b.nextNumber = max(b.nextNumber, current+1)
	first := len(b.segments)
	for _, e := range entries {
		number, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), suffix), 10, 63)
		if err != nil {
			continue
		}

		f, err := b.dir.openOrCreateFile(filepath.Join(name, e.Name()), 0)
		if err != nil {
			return err
		}

		s := &segment{file: f, number: number, size: f.info.Size(), diskSize: f.info.Size(), sealed: true}
		if suffix == compressedSuffix {
			s.readFrameIndex()
		}
		if len(b.segments) == first && number == current && offset <= uint64(s.size) {
			s.sent = int64(offset)
		}
		b.insertSegment(len(b.segments), s)
	}

	return nil
}

func (b *Backlog) insertSegment(i int, s *segment) {
	b.segments = slices.Insert(b.segments, i, s)
	b.unsentBytes += s.unsentBytes()
	b.diskSize += s.diskSize
	b.nextNumber = max(b.nextNumber, s.number+1)
}

func (b *Backlog) deleteSegment(i int) {
	s := b.segments[i]
	b.segments = slices.Delete(b.segments, i, i+1)
	b.unsentBytes -= s.unsentBytes()
	b.diskSize -= s.diskSize
	_ = s.closeAndRemove() // if it stays, the next run sends it again, and readers ignore repeated lines
}

// Append adds whole lines: all of them, or none.
func (b *Backlog) Append(lines []byte) error {
	n := int64(len(lines))
	if b.lostErr != nil {
		return b.lostErr
	}
	if b.diskSize+n > b.limit {
		return ErrFull
	}

	s, err := b.getOrCreateActiveSegment()
	if err != nil {
		return err
	}
	if _, err := s.WriteAt(lines, s.size); err != nil {
		s.sealed = s.Truncate(s.size) != nil
		return err
	}

	s.size += n
	s.diskSize += n
	s.sealed = s.size >= min(b.limit/segmentsPerBacklog, maxSegmentBytes)
	b.unsentBytes += n
	b.diskSize += n
	return nil
}

// getOrCreateActiveSegment returns the segment to append to.
func (b *Backlog) getOrCreateActiveSegment() (*segment, error) {
	if n := len(b.segments); n > 0 && !b.segments[n-1].sealed {
		return b.segments[n-1], nil
	}
	f, err := b.dir.openOrCreateFile(filepath.Join(b.name, fmt.Sprintf("%016d%s", b.nextNumber, segmentSuffix)),
		os.O_TRUNC)
	if err != nil {
		return nil, err
	}
	s := &segment{file: f, number: b.nextNumber}
	b.insertSegment(len(b.segments), s)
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
func (b *Backlog) Peek(buf []byte) ([]byte, *Damage) { return b.PeekAfter(0, buf) }

// PeekAfter is Peek for what follows the first skip bytes. skip must be less than Waiting.
func (b *Backlog) PeekAfter(skip int64, buf []byte) ([]byte, *Damage) {
	var s *segment
	for _, s = range b.segments {
		if skip < s.unsentBytes() {
			break
		}
		skip -= s.unsentBytes()
	}

	rest := s.unsentBytes() - skip
	n, err := b.readDecompressedAt(s, buf[:min(int64(len(buf)), rest)], s.sent+skip)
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
	} else if zero := bytes.LastIndexByte(text, 0); zero > 0 && int64(n) < rest {
		damage.Bytes = int64(zero) // the last zero stays, or the rest of its line would pass for a whole one
	}

	damage.Torn = len(intact) == n && int64(n) == rest
	return nil, damage
}

// Discard removes the first n bytes. They may be in several segments.
func (b *Backlog) Discard(n int64) error {
	for len(b.segments) > 0 {
		s := b.segments[0]
		part := min(n, s.unsentBytes())
		s.sent += part
		b.unsentBytes -= part
		n -= part
		if !s.sealed || s.unsentBytes() > 0 {
			return b.saveReadPosition()
		}
		b.deleteSegment(0)
	}

	return nil
}

// saveReadPosition writes the position into the directory of the oldest segment.
func (b *Backlog) saveReadPosition() (err error) {
	s := b.segments[0]
	name := filepath.Join(filepath.Dir(s.name), positionName)
	if b.position != nil && b.position.name != name {
		_ = b.position.closeAndRemove() // if it stays, it names a segment that is gone
		b.position = nil
	}

	if b.position == nil {
		b.position, err = b.dir.openOrCreateFile(name, 0)
		if err != nil {
			return err
		}
	}

	_, err = b.position.WriteAt(fmt.Appendf(nil, positionFormat, s.number, s.sent), 0)
	return err
}

// Tail returns up to n bytes from the end of the backlog, whether or not they are sent.
func (b *Backlog) Tail(n int64) []byte {
	for i := len(b.segments) - 1; i >= 0; i-- {
		s := b.segments[i]
		end := make([]byte, min(n, s.size))
		read, _ := b.readDecompressedAt(s, end, s.size-int64(len(end))) // Peek reports errors
		if bytes.IndexByte(end[:read], '\n') >= 0 {
			return end[:read]
		}
	}
	return nil
}

// Repair puts back files that were removed or replaced. It still has their content, because it holds them open.
func (b *Backlog) Repair() error {
	b.lostErr = nil
	b.compressFailed = false
	if b.firstUncompressedIndex() == 0 {
		b.codec = frameCodec{} // its memory is needed only in an outage
	}

	restored := false
	for _, s := range b.segments {
		if s.isStillAtPath() {
			continue
		}
		if err := b.rewriteSegmentFile(s); err != nil {
			b.lostErr = fmt.Errorf("%s was removed or replaced, and cannot be written again: %w", s.path(), err)
			return b.lostErr
		}
		restored = true
	}

	if restored {
		b.dir.report(fmt.Errorf("files in %s were removed or replaced; they were written again", b.Path()))
	}
	if len(b.segments) == 0 || b.position == nil || b.position.isStillAtPath() {
		return nil
	}

	_ = b.position.Close() // the file is of no use
	b.position = nil
	return b.saveReadPosition()
}

func (b *Backlog) rewriteSegmentFile(s *segment) error {
	f, err := b.dir.openOrCreateFile(s.name, os.O_TRUNC)
	if err != nil {
		return err
	}
	if _, err := io.Copy(f, io.NewSectionReader(s, 0, s.diskSize)); err != nil {
		return errors.Join(err, f.closeAndRemove())
	}
	_ = s.Close() // it has no name any more
	s.file = f
	return nil
}

// Waiting returns the size of the lines that are not sent yet.
func (b *Backlog) Waiting() int64 { return b.unsentBytes }

// WaitingOnDisk returns the disk space of the unsent lines.
func (b *Backlog) WaitingOnDisk() int64 {
	if len(b.segments) == 0 || b.segments[0].compressed {
		return b.diskSize
	}
	return b.diskSize - b.segments[0].sent
}

// Limit returns the most bytes that the backlog takes.
func (b *Backlog) Limit() int64 { return b.limit }

// IsDurable reports whether the next run would find the lines, as of the last Repair. It tries a write to the disk.
func (b *Backlog) IsDurable() bool { return b.lostErr == nil && b.dir.probeWritable() }

// Path returns the directory that has all of the backlog.
func (b *Backlog) Path() string {
	if b.firstUncompressedIndex() > 0 {
		return b.dir.Path("")
	}
	return b.dir.Path(b.name)
}

// Close closes the files. A backlog without waiting lines leaves nothing on disk.
func (b *Backlog) Close() error {
	b.closeFiles()
	if b.Waiting() > 0 || !b.dir.IsOpen() || b.dir.Repair() != nil {
		return nil
	}
	err := errors.Join(os.RemoveAll(b.dir.Path(b.name)), os.RemoveAll(b.dir.Path(b.compressedDirName())))
	_ = os.Remove(b.dir.Path(compressedDir)) // it stays while another backlog uses it
	return err
}

func (b *Backlog) closeFiles() {
	for _, s := range b.segments {
		_ = s.Close() // write errors were reported when they happened
	}
	if b.position != nil {
		_ = b.position.Close()
	}
}
