package spool

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"os"
	"strings"
)

// zeroFilled is how many zero bytes at the end of a file are a sign that the machine stopped before the data was
// written.
const zeroFilled = 16

// gap is a section of a segment that cannot be read.
type gap struct{ from, to int64 }

// scanned describes the content of a segment.
type scanned struct {
	size int64 // end of the last entry; 0: even the file header is incomplete
	gaps []gap // unreadable sections before the end
	tail gap   // what follows the end; may be empty
	torn bool  // the tail is only the result of an interrupted write
}

// unreadable returns the damaged sections.
func (s *scanned) unreadable() []gap {
	if s.tail.from < s.tail.to && !s.torn {
		return append(s.gaps[:len(s.gaps):len(s.gaps)], s.tail)
	}
	return s.gaps
}

// scan reads a whole segment, and calls each for every entry with its offset. Only the last segment of a queue can have been written to when the process ended.
func scan(path string, m marker, last bool, each func(e Entry, at int64)) (found scanned, err error) {
	file, err := os.Open(path)
	if err != nil {
		return found, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return found, err
	}
	return scanFile(file, info.Size(), m, last, each)
}

// scanFile is like scanSegmentAtPath, for the first size bytes of an open file. It fails if any read has failed: bytes that were not read prove neither damage nor a torn write, and callers discard both.
func scanFile(file io.ReaderAt, size int64, m marker, last bool, each func(e Entry, at int64)) (scanned, error) {
	checked := &checkedReader{file: file}
	found, err := scanSegment(checked, size, m, last, each)
	if checked.err != nil {
		return scanned{}, checked.err
	}
	return found, err
}

// checkedReader remembers the first read error.
type checkedReader struct {
	file io.ReaderAt
	err  error
}

// ReadAt implements io.ReaderAt.
func (r *checkedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.file.ReadAt(p, offset)
	if r.err == nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

func scanSegment(file io.ReaderAt, size int64, m marker, last bool, each func(e Entry, at int64)) (found scanned, err error) {
	s := &scanner{r: file, size: size, marker: m}
	at := int64(len(magic))
	if !s.head() {
		found.torn = s.torn(0)
		if found.torn || size <= at {
			found.tail = gap{0, size}
			return found, nil
		}
		found.gaps = []gap{{0, at}}
	}
	for {
		if at, err = s.run(at, each); err != nil {
			return found, err
		}
		found.size = at
		if at == size {
			return found, nil
		}
		to, others := s.resync(at)
		if to == 0 {
			found.tail, found.torn = gap{at, size}, last && !others && s.torn(at)
			return found, nil
		}
		found.gaps = append(found.gaps, gap{at, to})
		at = to
	}
}

// scanner searches a segment for entries. Its results count only if scanFile has seen no read error.
type scanner struct {
	r      io.ReaderAt
	size   int64
	marker marker
}

// head reports whether the file header is valid.
func (s *scanner) head() bool {
	b := make([]byte, len(magic))
	_, err := s.r.ReadAt(b, 0)
	return err == nil && string(b) == magic
}

// run reads entries until one cannot be read, and returns where they end. The error is a read error of the disk.
func (s *scanner) run(at int64, each func(e Entry, at int64)) (int64, error) {
	f := readFrames(s.r, s.marker, at, s.size)
	for {
		at := f.at
		e, err := f.next()
		switch {
		case err == nil:
			each(e, at)
		case err == io.EOF, err == errTorn, err == errDamaged:
			return at, nil
		default:
			return at, err
		}
	}
}

// resync finds the next readable entry after a damaged section, and returns its offset, or 0 if there is none. mayHaveOthers reports whether there are, or may be, other entries in between or after it.
//
// It accepts an offset only if both the marker and the checksum are right. The data of an entry could be made to look like entries, but whoever creates it does not know the marker.
func (s *scanner) resync(at int64) (to int64, others bool) {
	if s.marker == "" {
		return 0, true
	}
	r := bufio.NewReaderSize(io.NewSectionReader(s.r, at+frameHead+1, s.size), readBuffer)
	for {
		at++ // where the entry begins if its marker is at the position of r
		b, _ := r.Peek(readBuffer)
		next := bytes.Index(b, []byte(s.marker))
		switch {
		case next >= 0:
			at += int64(next)
			if _, err := readFrames(s.r, s.marker, at, s.size).next(); err == nil {
				return at, true
			}
			others = true
		case len(b) < readBuffer:
			return 0, others
		default:
			next = len(b) - markerSize // the last bytes may be the start of a marker
			at += int64(next)
		}
		r.Discard(next + 1)
	}
}

// whole reports whether everything from an offset to the end of the file is a single entry with a valid checksum. It ignores the length field.
func (s *scanner) whole(at int64) bool {
	var sum [4]byte
	if _, err := s.r.ReadAt(sum[:], at+4); err != nil {
		return false
	}
	rest := crc32.New(castagnoli)
	_, err := io.Copy(rest, io.NewSectionReader(s.r, at+frameHead, s.size))
	return err == nil && rest.Sum32() == binary.LittleEndian.Uint32(sum[:])
}

// length returns the length field of an entry. If the file ends within the field, the available bytes count.
func (s *scanner) length(at int64) int64 {
	var b [4]byte
	s.r.ReadAt(b[:], at)
	return int64(binary.LittleEndian.Uint32(b[:]))
}

// torn reports whether everything from an offset on is the result of an interrupted write. That is the start of one entry, followed by zero bytes if the file had grown before its data was written. An entry that has all its bytes but a wrong checksum is damaged instead.
func (s *scanner) torn(at int64) bool {
	written, err := s.written(at)
	if err != nil {
		return false
	}
	end := at + frameHead + s.length(at)
	switch {
	case at == 0:
		b := make([]byte, min(written, int64(len(magic))+1))
		s.r.ReadAt(b, 0)
		return strings.HasPrefix(magic, string(b))
	case end < written, s.length(at) < s.marker.head()-frameHead && written > at+4, s.whole(at):
		return false
	}
	return end > s.size || s.size-written >= zeroFilled
}

// written returns the end of the last byte, from an offset on, that is not zero.
func (s *scanner) written(at int64) (end int64, err error) {
	b := make([]byte, readBuffer)
	end = at
	for {
		n, err := s.r.ReadAt(b, at)
		if last := bytes.TrimRight(b[:n], "\x00"); len(last) > 0 {
			end = at + int64(len(last))
		}
		at += int64(n)
		if err == io.EOF {
			return end, nil
		}
		if err != nil {
			return end, err
		}
	}
}
