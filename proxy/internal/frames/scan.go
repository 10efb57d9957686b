package frames

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
)

// errMore means that the available bytes end before the field does, but the frame goes on.
var errMore = errors.New("more bytes needed")

// Window is a view of a frame that streams. The call sends on the first done bytes, counted from the start of the last
// view; this may be more than the view contains. It returns the next view, which has at least want bytes. Changes to a
// view are sent on.
type Window func(done, want int) ([]byte, error)

// scanner reads a frame field by field, from start to end. The frame is in memory, or streams past a window. After the
// first error, all reads return zero.
type scanner struct {
	p      []byte
	at     int
	left   int    // bytes of the frame that are not in buf
	window Window // nil: buf is all there is
	err    error
}

// ahead returns how many bytes of the frame are left.
func (s *scanner) ahead() int { return len(s.p) - s.at + s.left }

// move skips n bytes from s.pos, and makes at least want further bytes visible.
func (s *scanner) move(n, want int) {
	ahead := s.ahead() - n
	switch {
	case want > ahead:
		s.err = fmt.Errorf("%w: %d bytes wanted, %d left in the frame", ErrBad, n+want, n+ahead)
	case s.window == nil:
		s.err = errMore
	default:
		s.p, s.err = s.window(s.at+n, want)
		s.at = 0
		s.left = ahead - len(s.p)
	}
}

func (s *scanner) take(n int) []byte {
	if s.err != nil {
		return nil
	}
	if n > len(s.p)-s.at {
		s.move(0, n)
		if s.err != nil {
			return nil
		}
	}
	s.at += n
	return s.p[s.at-n : s.at]
}

func (s *scanner) uint8() byte {
	if p := s.take(1); p != nil {
		return p[0]
	}
	return 0
}

func (s *scanner) int16() int16 {
	if p := s.take(2); p != nil {
		return int16(binary.BigEndian.Uint16(p))
	}
	return 0
}

func (s *scanner) int32() int32 {
	if p := s.take(4); p != nil {
		return int32(binary.BigEndian.Uint32(p))
	}
	return 0
}

func (s *scanner) int64() int64 {
	if p := s.take(8); p != nil {
		return int64(binary.BigEndian.Uint64(p))
	}
	return 0
}

func (s *scanner) uuid() (id codec.UUID) {
	if p := s.take(len(id)); p != nil {
		id = codec.UUID(p)
	}
	return id
}

func (s *scanner) uvarint() int {
	if s.err == nil && s.at < len(s.p) && s.p[s.at] < 0x80 {
		s.at++
		return int(s.p[s.at-1])
	}
	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		b := s.uint8()
		v |= uint64(b&0x7f) << shift
		if b < 0x80 {
			if v > 1<<31-1 {
				break
			}
			return int(v)
		}
	}
	if s.err == nil {
		s.err = fmt.Errorf("%w: uvarint over 31 bits", ErrBad)
	}
	return 0
}

// count reads the length of a compact array. Null gives 0. Each element takes at least one byte, so a greater length is
// an error.
func (s *scanner) count() int {
	n := max(0, s.uvarint()-1)
	if s.err == nil && n > s.ahead() {
		s.err = fmt.Errorf("%w: %d elements, %d bytes left in the frame", ErrBad, n, s.ahead())
	}
	if s.err != nil {
		return 0
	}
	return n
}

// text reads a compact string. Null gives nil.
func (s *scanner) text() []byte {
	n := s.uvarint() - 1
	if n > 32767 && s.err == nil {
		s.err = fmt.Errorf("%w: string of %d bytes", ErrBad, n)
	}
	if n < 0 || s.err != nil {
		return nil
	}
	if n == 0 {
		return []byte{}
	}
	return s.take(n)
}

func (s *scanner) skip(n int) {
	if s.err != nil {
		return
	}
	if n <= len(s.p)-s.at {
		s.at += n
		return
	}
	s.move(n, 0)
}

// view skips n bytes and returns them. It returns nil if the frame streams.
func (s *scanner) view(n int) []byte {
	start := s.at
	s.skip(n)
	if s.err != nil || s.window != nil {
		return nil
	}
	return s.p[start:s.at]
}

// tags reads a section of tagged fields. known is called with each tag and its size, and returns true if it has read
// the field. It must then have read all of it, because readers disagree on where the next field begins otherwise.
func (s *scanner) tags(known func(tag, size int) bool) {
	if s.err == nil && s.at < len(s.p) && s.p[s.at] == 0 {
		s.at++
		return
	}
	for range s.count0() {
		tag := s.uvarint()
		size := s.uvarint()
		left := s.ahead()
		if known == nil || s.err != nil || !known(tag, size) {
			s.skip(size)
		}
		if s.err == nil && left-s.ahead() != size {
			s.err = fmt.Errorf("%w: tagged field %d takes %d bytes, and says %d", ErrBad, tag, left-s.ahead(), size)
		}
		if s.err != nil {
			return
		}
	}
}

// count0 reads a length that is not offset by one, as for tagged fields.
func (s *scanner) count0() int {
	n := s.uvarint()
	if s.err == nil && n > s.ahead() {
		s.err = fmt.Errorf("%w: %d tagged fields, %d bytes left in the frame", ErrBad, n, s.ahead())
	}
	if s.err != nil {
		return 0
	}
	return n
}

// each reads an array of structures. Each structure ends with a section of tagged fields.
func (s *scanner) each(element func()) { s.eachKnowing(nil, element) }

// eachKnowing is forEachElement for structures with known tagged fields.
func (s *scanner) eachKnowing(known func(tag, size int) bool, element func()) {
	for range s.count() {
		if s.err != nil {
			return
		}
		element()
		s.tags(known)
	}
}
