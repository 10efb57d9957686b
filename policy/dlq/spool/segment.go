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
	magic       = "ackspl01"
	frameHead   = 8 // bytes for length and checksum
	timeSize    = 8 // bytes for an entry's time, in milliseconds since 1970
	markerSize  = 8
	extension   = ".spool"
	nameDigits  = 16 // digits of a segment number; a marker has as many
	readBuffer  = 64 << 10
	writeBuffer = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// marker is the random text with which every entry of a segment begins. Whoever creates the data of entries does not
// know it, so data can never be mistaken for an entry. It is part of the segment's file name, where damage to the
// content does not affect it. Segments of earlier versions have an empty marker.
type marker string

func newMarker() marker {
	var b [markerSize]byte
	rand.Read(b[:]) // never fails
	return marker(b[:])
}

// head returns the number of bytes before the data of an entry.
func (m marker) head() int64 { return int64(frameHead + len(m) + timeSize) }

// segmentName identifies a segment.
type segmentName struct {
	number uint64
	marker marker
}

func (n segmentName) path(dir string) string {
	name := fmt.Sprintf("%0*d", nameDigits, n.number)
	if n.marker != "" {
		name += fmt.Sprintf("-%x", string(n.marker))
	}
	return filepath.Join(dir, name+extension)
}

// parseSegment is the reverse of path. It takes the name of a file.
func parseSegment(file string) (n segmentName, is bool) {
	name, is := strings.CutSuffix(file, extension)
	digits, random, marked := strings.Cut(name, "-")
	number, err := strconv.ParseUint(digits, 10, 64)
	m, noHex := hex.DecodeString(random)
	validNumber := err == nil && len(digits) == nameDigits
	validMarker := noHex == nil && marked == (len(m) == markerSize)
	is = is && validNumber && validMarker
	return segmentName{number, marker(m)}, is
}

// segment is one file of a queue.
type segment struct {
	segmentName
	file    *os.File    // for reading; it keeps the entries readable if the path is removed
	written fs.FileInfo // the file's state when its content was last known; nil if that could not be read
	start   int64       // entries before this offset were delivered by another process
	size    int64       // end of the last entry in the file, in bytes
	gaps    []gap       // unreadable sections before that
	damaged bool        // there are gaps, or unreadable bytes after the end
	waiting int         // undelivered entries
	labels  []label     // labels of undelivered entries, in order; not every entry has one
}

// noteWritten records that the content of the file is as the segment describes it.
func (s *segment) noteWritten() { s.written, _ = s.file.Stat() }

// changed reports whether somebody else may have written to the file.
func (s *segment) changed() bool {
	now, err := s.file.Stat()
	return err != nil || s.written == nil || now.Size() != s.written.Size() || !now.ModTime().Equal(s.written.ModTime())
}

// fileSize returns the size of the file, or -1 after an error.
func (s *segment) fileSize() int64 {
	info, err := s.file.Stat()
	if err != nil {
		return -1
	}
	return info.Size()
}

// skip returns offset, or the end of the gap that contains it.
func (s *segment) skip(at int64) int64 {
	at = max(at, int64(len(magic)), s.start)
	for _, g := range s.gaps {
		if g.from <= at && at < g.to {
			at = g.to
		}
	}
	return at
}

// until returns the end of the readable section that begins at offset.
func (s *segment) until(at int64) int64 {
	for _, g := range s.gaps {
		if g.from >= at {
			return g.from
		}
	}
	return s.size
}

// segmentNames returns the segments in a directory, by number.
func segmentNames(dir string) ([]segmentName, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []segmentName
	for _, f := range files {
		if n, is := parseSegment(f.Name()); is {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, func(a, b segmentName) int { return cmp.Compare(a.number, b.number) })
	return names, nil
}

// frame is an entry to be written: its header (length, checksum, marker and time), and its data.
type frame struct {
	head  [frameHead + markerSize + timeSize]byte
	data  io.WriterTo
	size  int64 // bytes of head and data
	label any
}

// newFrame creates a frame. It writes data once, to calculate the length and the checksum.
func newFrame(m marker, at time.Time, data io.WriterTo) (frame, error) {
	f := frame{data: data}
	copy(f.head[frameHead:], m)
	binary.LittleEndian.PutUint64(f.head[frameHead+markerSize:], uint64(at.UnixMilli()))
	sum := crc32.New(castagnoli)
	sum.Write(f.head[frameHead:])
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

// frames reads consecutive entries.
type frames struct {
	r      *bufio.Reader
	marker marker
	left   int64 // bytes of the file that are not read yet
	at     int64 // where the next frame begins
}

var (
	errTorn    = errors.New("a frame is cut off")                  // after an interrupted write
	errDamaged = errors.New("a frame does not match its checksum") // after an interrupted write, or because of a failing disk
)

// readFrames returns a reader that begins at an entry. size is the end of the readable part of the segment.
func readFrames(r io.ReaderAt, m marker, at, size int64) *frames {
	return &frames{r: bufio.NewReaderSize(io.NewSectionReader(r, at, size-at), readBuffer), marker: m, left: size - at, at: at}
}

// next returns the next entry. It returns io.EOF at the end. errTorn and errDamaged mean that the rest cannot be read.
func (f *frames) next() (Entry, error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(f.r, head[:]); err == io.EOF {
		return Entry{}, io.EOF
	} else if err != nil {
		return Entry{}, torn(err)
	}
	n := int64(binary.LittleEndian.Uint32(head[:]))
	switch { // check the length before allocating memory for it
	case n > f.left-frameHead:
		return Entry{}, errTorn
	case n < f.marker.head()-frameHead:
		return Entry{}, errDamaged
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(f.r, body); err != nil {
		return Entry{}, torn(err)
	}
	data, marked := bytes.CutPrefix(body, []byte(f.marker))
	if !marked || crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(head[4:]) {
		return Entry{}, errDamaged
	}
	f.at = f.at + frameHead + n
	f.left = f.left - frameHead - n
	return Entry{Time: time.UnixMilli(int64(binary.LittleEndian.Uint64(data))), Data: data[timeSize:]}, nil
}

// torn converts an unexpected end of the file to errTorn.
func torn(err error) error {
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return errTorn
	}
	return err
}
