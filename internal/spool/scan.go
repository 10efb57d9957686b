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

// minZeroFillBytes is how many zero bytes at the end of a file are a sign that the machine stopped before the data was
// written.
const minZeroFillBytes = 16

// damagedSection is a section of a segment that cannot be read.
type damagedSection struct{ from, to int64 }

// scanResult describes the content of a segment.
type scanResult struct {
	size int64            // end of the last entry; 0: even the file header is incomplete
	gaps []damagedSection // unreadable sections before the end
	tail damagedSection   // what follows the end; may be empty
	torn bool             // the tail is only the result of an interrupted write
}

// damagedSections returns the damaged sections.
func (s *scanResult) damagedSections() []damagedSection {
	if s.tail.from < s.tail.to && !s.torn {
		return append(s.gaps[:len(s.gaps):len(s.gaps)], s.tail)
	}
	return s.gaps
}

// scanSegmentAtPath reads a whole segment, and calls each for every entry with its offset. Only the last segment of a
// queue can have been written to when the process ended.
func scanSegmentAtPath(
	path string,
	m entryMarker,
	isLastSegment bool,
	each func(e Entry, offset int64),
) (found scanResult, err error) {
	file, err := os.Open(path)
	if err != nil {
		return found, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return found, err
	}
	return scanSegmentOrFailOnReadError(file, info.Size(), m, isLastSegment, each)
}

// scanSegmentOrFailOnReadError is like scanSegmentAtPath, for the first size bytes of an open file. It fails if any
// read has failed: bytes that were not read prove neither damage nor a torn write, and callers discard both.
func scanSegmentOrFailOnReadError(
	file io.ReaderAt,
	size int64,
	m entryMarker,
	isLastSegment bool,
	each func(e Entry, offset int64),
) (scanResult, error) {
	checked := &checkedReader{file: file}
	found, err := scanSegment(checked, size, m, isLastSegment, each)
	if checked.err != nil {
		return scanResult{}, checked.err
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

func scanSegment(
	file io.ReaderAt,
	size int64,
	m entryMarker,
	isLastSegment bool,
	each func(e Entry, offset int64),
) (found scanResult, err error) {
	s := &scanner{r: file, size: size, marker: m}
	offset := int64(len(magic))
	if !s.hasValidFileHeader() {
		found.torn = s.isTornWrite(0)
		if found.torn || size <= offset {
			found.tail = damagedSection{from: 0, to: size}
			return found, nil
		}
		found.gaps = []damagedSection{{0, offset}}
	}

	for {
		if offset, err = s.readValidEntries(offset, each); err != nil {
			return found, err
		}

		found.size = offset
		if offset == size {
			return found, nil
		}

		to, others := s.findNextValidEntry(offset)
		if to == 0 {
			found.tail, found.torn = damagedSection{from: offset, to: size},
				isLastSegment && !others && s.isTornWrite(offset)
			return found, nil
		}

		found.gaps = append(found.gaps, damagedSection{from: offset, to: to})
		offset = to
	}
}

// scanner searches a segment for entries. Its results count only if scanSegmentOrFailOnReadError has seen no read
// error.
type scanner struct {
	r      io.ReaderAt
	size   int64
	marker entryMarker
}

// hasValidFileHeader reports whether the file header is valid.
func (s *scanner) hasValidFileHeader() bool {
	b := make([]byte, len(magic))
	_, err := s.r.ReadAt(b, 0)
	return err == nil && string(b) == magic
}

// readValidEntries reads entries until one cannot be read, and returns where they end. The error is a read error of the
// disk.
func (s *scanner) readValidEntries(offset int64, each func(e Entry, offset int64)) (validEnd int64, err error) {
	f := newFrameReader(s.r, s.marker, offset, s.size)
	for {
		offset := f.offset
		e, err := f.readEntry()
		switch {
		case err == nil:
			each(e, offset)
		case err == io.EOF, err == errTorn, err == errDamaged:
			return offset, nil
		default:
			return offset, err
		}
	}
}

// findNextValidEntry finds the next readable entry after a damaged section, and returns its offset, or 0 if there is
// none. mayHaveOthers reports whether there are, or may be, other entries in between or after it.
//
// It accepts an offset only if both the marker and the checksum are right. The data of an entry could be made to look
// like entries, but whoever creates it does not know the marker.
func (s *scanner) findNextValidEntry(offset int64) (entryOffset int64, mayHaveOthers bool) {
	if s.marker == "" {
		return 0, true
	}

	r := bufio.NewReaderSize(io.NewSectionReader(s.r, offset+frameHeaderSize+1, s.size), readBufferSize)
	for {
		offset++ // where the entry begins if its marker is at the position of r
		b, _ := r.Peek(readBufferSize)
		next := bytes.Index(b, []byte(s.marker))
		switch {
		case next >= 0:
			offset += int64(next)
			if _, err := newFrameReader(s.r, s.marker, offset, s.size).readEntry(); err == nil {
				return offset, true
			}
			mayHaveOthers = true
		case len(b) < readBufferSize:
			return 0, mayHaveOthers
		default:
			next = len(b) - markerSize // the last bytes may be the start of a marker
			offset += int64(next)
		}

		r.Discard(next + 1)
	}
}

// isRestOneValidEntry reports whether everything from an offset to the end of the file is a single entry with a valid
// checksum. It ignores the length field.
func (s *scanner) isRestOneValidEntry(offset int64) bool {
	var sum [4]byte
	if _, err := s.r.ReadAt(sum[:], offset+4); err != nil {
		return false
	}
	rest := crc32.New(castagnoli)
	_, err := io.Copy(rest, io.NewSectionReader(s.r, offset+frameHeaderSize, s.size))
	return err == nil && rest.Sum32() == binary.LittleEndian.Uint32(sum[:])
}

// readLengthField returns the length field of an entry. If the file ends within the field, the available bytes count.
func (s *scanner) readLengthField(offset int64) int64 {
	var b [4]byte
	s.r.ReadAt(b[:], offset)
	return int64(binary.LittleEndian.Uint32(b[:]))
}

// isTornWrite reports whether everything from an offset on is the result of an interrupted write. That is the start of
// one entry, followed by zero bytes if the file had grown before its data was written. An entry that has all its bytes
// but a wrong checksum is damaged instead.
func (s *scanner) isTornWrite(offset int64) bool {
	written, err := s.findEndOfNonZeroData(offset)
	if err != nil {
		return false
	}

	end := offset + frameHeaderSize + s.readLengthField(offset)
	switch {
	case offset == 0:
		b := make([]byte, min(written, int64(len(magic))+1))
		s.r.ReadAt(b, 0)
		return strings.HasPrefix(magic, string(b))
	case end < written, s.readLengthField(offset) < s.marker.entryHeaderSize()-frameHeaderSize && written > offset+4,
		s.isRestOneValidEntry(offset):
		return false
	}

	return end > s.size || s.size-written >= minZeroFillBytes
}

// findEndOfNonZeroData returns the end of the last byte, from an offset on, that is not zero.
func (s *scanner) findEndOfNonZeroData(offset int64) (end int64, err error) {
	b := make([]byte, readBufferSize)
	end = offset
	for {
		n, err := s.r.ReadAt(b, offset)
		if last := bytes.TrimRight(b[:n], "\x00"); len(last) > 0 {
			end = offset + int64(len(last))
		}
		offset += int64(n)
		if err == io.EOF {
			return end, nil
		}
		if err != nil {
			return end, err
		}
	}
}
