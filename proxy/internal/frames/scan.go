package frames

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
)

// errNeedMoreBytes means that the available bytes end before the field does, but the frame goes on.
var errNeedMoreBytes = errors.New("more bytes needed")

// Window is a view of a frame that streams. The call sends on the first done bytes, counted from the start of the last
// view; this may be more than the view contains. It returns the next view, which has at least want bytes. Changes to a
// view are sent on.
type Window func(done, want int) ([]byte, error)

// scanner reads a frame field by field, from start to end. The frame is in memory, or streams past a window. After the
// first error, all reads return zero.
type scanner struct {
	buf        []byte
	pos        int
	unbuffered int    // bytes of the frame that are not in buf
	window     Window // nil: buf is all there is
	err        error
}

// remainingBytes returns how many bytes of the frame are left.
func (s *scanner) remainingBytes() int { return len(s.buf) - s.pos + s.unbuffered }

// advanceWindow skips skipCount bytes from s.pos, and makes at least want further bytes visible.
func (s *scanner) advanceWindow(skipCount, minVisibleBytes int) {
	ahead := s.remainingBytes() - skipCount
	switch {
	case minVisibleBytes > ahead:
		s.err = fmt.Errorf("%w: %d bytes wanted, %d left in the frame",
			ErrBadFrame, skipCount+minVisibleBytes, skipCount+ahead)
	case s.window == nil:
		s.err = errNeedMoreBytes
	default:
		s.buf, s.err = s.window(s.pos+skipCount, minVisibleBytes)
		s.pos = 0
		s.unbuffered = ahead - len(s.buf)
	}
}

func (s *scanner) readBytes(n int) []byte {
	if s.err != nil {
		return nil
	}
	if n > len(s.buf)-s.pos {
		s.advanceWindow(0, n)
		if s.err != nil {
			return nil
		}
	}
	s.pos += n
	return s.buf[s.pos-n : s.pos]
}

func (s *scanner) readUint8() byte {
	if p := s.readBytes(1); p != nil {
		return p[0]
	}
	return 0
}

func (s *scanner) readInt16() int16 {
	if p := s.readBytes(2); p != nil {
		return int16(binary.BigEndian.Uint16(p))
	}
	return 0
}

func (s *scanner) readInt32() int32 {
	if p := s.readBytes(4); p != nil {
		return int32(binary.BigEndian.Uint32(p))
	}
	return 0
}

func (s *scanner) readInt64() int64 {
	if p := s.readBytes(8); p != nil {
		return int64(binary.BigEndian.Uint64(p))
	}
	return 0
}

func (s *scanner) readUUID() (id codec.UUID) {
	if p := s.readBytes(len(id)); p != nil {
		id = codec.UUID(p)
	}
	return id
}

func (s *scanner) readUvarint() int {
	if s.err == nil && s.pos < len(s.buf) && s.buf[s.pos] < 0x80 {
		s.pos++
		return int(s.buf[s.pos-1])
	}

	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		b := s.readUint8()
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			if v > 1<<31-1 {
				break
			}
			return int(v)
		}
	}

	if s.err == nil {
		s.err = fmt.Errorf("%w: uvarint over 31 bits", ErrBadFrame)
	}
	return 0
}

// readCompactArrayLen reads the length of a compact array. Null gives 0. Each element takes at least one byte, so a
// greater length is an error.
func (s *scanner) readCompactArrayLen() int {
	n := max(0, s.readUvarint()-1)
	if s.err == nil && n > s.remainingBytes() {
		s.err = fmt.Errorf("%w: %d elements, %d bytes left in the frame", ErrBadFrame, n, s.remainingBytes())
	}
	if s.err != nil {
		return 0
	}
	return n
}

// readCompactString reads a compact string. Null gives nil.
func (s *scanner) readCompactString() []byte {
	n := s.readUvarint() - 1
	if n > 32767 && s.err == nil {
		s.err = fmt.Errorf("%w: string of %d bytes", ErrBadFrame, n)
	}
	if n < 0 || s.err != nil {
		return nil
	}
	if n == 0 {
		return []byte{}
	}
	return s.readBytes(n)
}

func (s *scanner) skipBytes(n int) {
	if s.err != nil {
		return
	}
	if n <= len(s.buf)-s.pos {
		s.pos += n
		return
	}
	s.advanceWindow(n, 0)
}

// readBytesIfBuffered skips n bytes and returns them. It returns nil if the frame streams.
func (s *scanner) readBytesIfBuffered(n int) []byte {
	start := s.pos
	s.skipBytes(n)
	if s.err != nil || s.window != nil {
		return nil
	}
	return s.buf[start:s.pos]
}

// readTaggedFields reads a section of tagged fields. readKnownTag gets each tag and its size, and returns true if it
// has read the field. It must then have read all of it, because readers disagree on where the next field begins
// otherwise.
func (s *scanner) readTaggedFields(readKnownTag func(tag, size int) bool) {
	if s.err == nil && s.pos < len(s.buf) && s.buf[s.pos] == 0 {
		s.pos++
		return
	}

	for range s.readTagCount() {
		tag := s.readUvarint()
		size := s.readUvarint()
		left := s.remainingBytes()

		if readKnownTag == nil || s.err != nil || !readKnownTag(tag, size) {
			s.skipBytes(size)
		}
		if s.err == nil && left-s.remainingBytes() != size {
			s.err = fmt.Errorf("%w: tagged field %d takes %d bytes, and says %d",
				ErrBadFrame, tag, left-s.remainingBytes(), size)
		}
		if s.err != nil {
			return
		}
	}
}

// readTagCount reads a length that is not offset by one, as for tagged fields.
func (s *scanner) readTagCount() int {
	n := s.readUvarint()
	if s.err == nil && n > s.remainingBytes() {
		s.err = fmt.Errorf("%w: %d tagged fields, %d bytes left in the frame", ErrBadFrame, n, s.remainingBytes())
	}
	if s.err != nil {
		return 0
	}
	return n
}

// forEachElement reads an array of structures. Each structure ends with a section of tagged fields.
func (s *scanner) forEachElement(element func()) { s.forEachElementWithTags(nil, element) }

// forEachElementWithTags is forEachElement for structures with known tagged fields.
func (s *scanner) forEachElementWithTags(readKnownTag func(tag, size int) bool, element func()) {
	for range s.readCompactArrayLen() {
		if s.err != nil {
			return
		}
		element()
		s.readTaggedFields(readKnownTag)
	}
}
