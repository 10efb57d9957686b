package spool

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	magic            = "ackspl01"
	frameHeaderSize  = 8 // bytes for length and checksum
	timeSize         = 8 // bytes for an entry's time, in milliseconds since 1970
	markerSize       = 8
	segmentExtension = ".spool"
	nameDigits       = 16 // digits of a segment number; a marker has as many
	readBufferSize   = 64 << 10
	writeBufferSize  = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// entryMarker is the random text with which every entry of a segment begins. Whoever creates the data of entries does
// not know it, so data can never be mistaken for an entry. It is part of the segment's file name, where damage to the
// content does not affect it. Segments of earlier versions have an empty marker.
type entryMarker string

func newMarker() entryMarker {
	var b [markerSize]byte
	rand.Read(b[:]) // never fails
	return entryMarker(b[:])
}

// entryHeaderSize returns the number of bytes before the data of an entry.
func (m entryMarker) entryHeaderSize() int64 { return int64(frameHeaderSize + len(m) + timeSize) }

// segmentName identifies a segment.
type segmentName struct {
	number uint64
	marker entryMarker
}

func (n segmentName) path(dir string) string {
	name := fmt.Sprintf("%0*d", nameDigits, n.number)
	if n.marker != "" {
		name += fmt.Sprintf("-%x", string(n.marker))
	}
	return filepath.Join(dir, name+segmentExtension)
}

// parseSegmentName is the reverse of path. It takes the name of a file.
func parseSegmentName(file string) (n segmentName, ok bool) {
	name, ok := strings.CutSuffix(file, segmentExtension)
	digits, random, marked := strings.Cut(name, "-")
	number, err := strconv.ParseUint(digits, 10, 64)
	m, hexErr := hex.DecodeString(random)
	validNumber := err == nil && len(digits) == nameDigits
	validMarker := hexErr == nil && marked == (len(m) == markerSize)
	ok = ok && validNumber && validMarker
	return segmentName{number: number, marker: entryMarker(m)}, ok
}

// segment is one file of a queue.
type segment struct {
	segmentName
	file      *os.File         // for reading; it keeps the entries readable if the path is removed
	knownInfo fs.FileInfo      // the file's state when its content was last known; nil if that could not be read
	start     int64            // entries before this offset were delivered by another process
	size      int64            // end of the last entry in the file, in bytes
	gaps      []damagedSection // unreadable sections before that
	damaged   bool             // there are gaps, or unreadable bytes after the end
	waiting   int              // undelivered entries
	labels    []entryLabel     // labels of undelivered entries, in order; not every entry has one
}

// recordFileInfo records that the content of the file is as the segment describes it.
func (seg *segment) recordFileInfo() { seg.knownInfo, _ = seg.file.Stat() }

// wasModifiedExternally reports whether somebody else may have written to the file.
func (seg *segment) wasModifiedExternally() bool {
	now, err := seg.file.Stat()
	return err != nil || seg.knownInfo == nil || now.Size() != seg.knownInfo.Size() ||
		!now.ModTime().Equal(seg.knownInfo.ModTime())
}

// fileSize returns the size of the file, or -1 after an error.
func (seg *segment) fileSize() int64 {
	info, err := seg.file.Stat()
	if err != nil {
		return -1
	}
	return info.Size()
}

// nextReadableOffset returns offset, or the end of the gap that contains it.
func (seg *segment) nextReadableOffset(offset int64) int64 {
	offset = max(offset, int64(len(magic)), seg.start)
	for _, g := range seg.gaps {
		if g.from <= offset && offset < g.to {
			offset = g.to
		}
	}
	return offset
}

// readableSectionEnd returns the end of the readable section that begins at offset.
func (seg *segment) readableSectionEnd(offset int64) int64 {
	for _, g := range seg.gaps {
		if g.from >= offset {
			return g.from
		}
	}
	return seg.size
}

// listSegments returns the segments in a directory, by number.
func listSegments(dir string) ([]segmentName, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var names []segmentName
	for _, f := range files {
		if n, ok := parseSegmentName(f.Name()); ok {
			names = append(names, n)
		}
	}

	slices.SortFunc(names, func(a, b segmentName) int { return cmp.Compare(a.number, b.number) })
	return names, nil
}

// frame is an entry to be written: its header (length, checksum, marker and time), and its data.
type frame struct {
	head  [frameHeaderSize + markerSize + timeSize]byte
	data  io.WriterTo
	size  int64 // bytes of head and data
	label any
}

// newFrame creates a frame. It writes data once, to calculate the length and the checksum.
func newFrame(m entryMarker, appendedAt time.Time, data io.WriterTo) (frame, error) {
	f := frame{data: data}
	copy(f.head[frameHeaderSize:], m)
	binary.LittleEndian.PutUint64(f.head[frameHeaderSize+markerSize:], uint64(appendedAt.UnixMilli()))
	sum := crc32.New(castagnoli)
	sum.Write(f.head[frameHeaderSize:])

	n, err := data.WriteTo(sum)
	if err == nil && n > math.MaxUint32-markerSize-timeSize {
		err = fmt.Errorf("an entry of %d bytes", n)
	}

	binary.LittleEndian.PutUint32(f.head[:], uint32(markerSize+timeSize+n))
	binary.LittleEndian.PutUint32(f.head[4:], sum.Sum32())
	f.size = int64(len(f.head)) + n
	return f, err
}

// writeTo writes the frame to a segment.
func (f *frame) writeTo(w io.Writer) error {
	if _, err := w.Write(f.head[:]); err != nil {
		return err
	}
	_, err := f.data.WriteTo(w)
	return err
}

// Bytes is an entry in memory.
type Bytes []byte

// WriteTo implements io.WriterTo.
func (b Bytes) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(b)
	return int64(n), err
}

// frameReader reads consecutive entries.
type frameReader struct {
	r         *bufio.Reader
	marker    entryMarker
	remaining int64 // bytes of the file that are not read yet
	offset    int64 // where the next frame begins
}

var (
	errTorn = errors.New("a frame is cut off") // after an interrupted write
	// after an interrupted write, or because of a failing disk
	errDamaged = errors.New("a frame does not match its checksum")
)

// newFrameReader returns a reader that begins at an entry. size is the end of the readable part of the segment.
func newFrameReader(r io.ReaderAt, m entryMarker, offset, size int64) *frameReader {
	return &frameReader{
		r:         bufio.NewReaderSize(io.NewSectionReader(r, offset, size-offset), readBufferSize),
		marker:    m,
		remaining: size - offset,
		offset:    offset,
	}
}

// readEntry returns the next entry. It returns io.EOF at the end. errTorn and errDamaged mean that the rest cannot be
// read.
func (f *frameReader) readEntry() (Entry, error) {
	var head [frameHeaderSize]byte
	if _, err := io.ReadFull(f.r, head[:]); err == io.EOF {
		return Entry{}, io.EOF
	} else if err != nil {
		return Entry{}, mapEOFToTorn(err)
	}

	n := int64(binary.LittleEndian.Uint32(head[:]))
	switch { // check the length before allocating memory for it
	case n > f.remaining-frameHeaderSize:
		return Entry{}, errTorn
	case n < f.marker.entryHeaderSize()-frameHeaderSize:
		return Entry{}, errDamaged
	}

	body := make([]byte, n)
	if _, err := io.ReadFull(f.r, body); err != nil {
		return Entry{}, mapEOFToTorn(err)
	}

	data, marked := bytes.CutPrefix(body, []byte(f.marker))
	if !marked || crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
		return Entry{}, errDamaged
	}

	f.offset = f.offset + frameHeaderSize + n
	f.remaining = f.remaining - frameHeaderSize - n
	return Entry{Time: time.UnixMilli(int64(binary.LittleEndian.Uint64(data))), Data: data[timeSize:]}, nil
}

// mapEOFToTorn converts an unexpected end of the file to errTorn.
func mapEOFToTorn(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return errTorn
	}
	return err
}
