package decode

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/ackproxy/ackproxy/codec"
)

// maxFrame is the largest accepted frame, in bytes. Brokers have the same default.
const maxFrame = 100 << 20

// piece is one frame of a stream, or the rest of the stream if it has no more valid frames.
type piece struct {
	offset int64 // position of the first byte in the stream
	bytes  []byte
	reason string // why this is not a complete frame; empty for a complete one
}

// splitter cuts a stream into frames. After an impossible frame size it finds nothing more, because the position of the
// next frame is unknown.
type splitter struct {
	buf    []byte
	offset int64 // position of buf[0]
	dead   bool
}

func (s *splitter) push(b []byte) {
	if s.dead {
		s.offset += int64(len(b))
		return
	}
	s.buf = append(s.buf, b...)
}

// complete yields the complete frames.
func (s *splitter) complete() iter.Seq[piece] {
	return func(yield func(piece) bool) {
		for len(s.buf) >= 4 && !s.dead {
			p := piece{offset: s.offset}
			p.reason = sizeProblem(s.buf)
			if p.reason != "" {
				s.dead = true
				p.bytes = s.take(len(s.buf))
			} else if n := 4 + int(binary.BigEndian.Uint32(s.buf)); n <= len(s.buf) {
				p.bytes = s.take(n)
			} else {
				return
			}
			if !yield(p) {
				return
			}
		}
	}
}

// finish yields the complete frames, and then the rest as an incomplete frame.
func (s *splitter) finish() iter.Seq[piece] {
	return func(yield func(piece) bool) {
		for p := range s.complete() {
			if !yield(p) {
				return
			}
		}
		if len(s.buf) > 0 {
			yield(s.rest("the input ends"))
		}
	}
}

// gap skips missing bytes. It returns the frame that was cut off by the gap, if there is one. The next frame is assumed
// to begin after the gap.
func (s *splitter) gap(missing int) (p piece, cut bool) {
	cut = len(s.buf) > 0
	if cut {
		p = s.rest(fmt.Sprintf("the capture lacks %d bytes", missing))
	}
	s.offset += int64(missing)
	return p, cut
}

func (s *splitter) rest(why string) piece {
	p := piece{offset: s.offset, reason: why + " inside its size prefix"}
	if len(s.buf) >= 4 {
		p.reason = fmt.Sprintf("%s after %d of %d bytes", why, len(s.buf), 4+int(binary.BigEndian.Uint32(s.buf)))
	}
	p.bytes = s.take(len(s.buf))
	return p
}

func (s *splitter) take(n int) []byte {
	b := s.buf[:n:n]
	s.buf = s.buf[n:]
	s.offset += int64(n)
	return b
}

// sizeProblem returns why b cannot begin with the size of a frame, or "".
func sizeProblem(b []byte) string {
	size := int32(binary.BigEndian.Uint32(b))
	switch {
	case size < 0:
		return fmt.Sprintf("the size %d is negative%s", size, notKafka(b))
	case size > maxFrame:
		return fmt.Sprintf("the size %d is above 100 MiB%s", size, notKafka(b))
	}
	return ""
}

// notKafka names the protocol that the first bytes of a stream look like.
func notKafka(b []byte) string {
	switch protocol, _ := codec.Foreign(b); protocol {
	case "":
		return ""
	case "PROXY":
		return ": these are bytes of a PROXY protocol header"
	default:
		return ": these are bytes of " + protocol
	}
}
