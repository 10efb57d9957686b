package decode

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/ackproxy/ackproxy/codec"
)

// maxFrame is the largest accepted frame, in bytes. Brokers have the same default.
const maxFrame = 100 << 20

// rawFrame is one frame of a stream, or the rest of the stream if it has no more valid frames.
type rawFrame struct {
	offset int64 // position of the first byte in the stream
	bytes  []byte
	reason string // why this is not a complete frame; empty for a complete one
}

// frameSplitter cuts a stream into frames. After an impossible frame size it finds nothing more, because the position
// of the next frame is unknown.
type frameSplitter struct {
	buf      []byte
	offset   int64 // position of buf[0]
	lostSync bool
}

func (s *frameSplitter) push(b []byte) {
	if s.lostSync {
		s.offset += int64(len(b))
		return
	}
	s.buf = append(s.buf, b...)
}

// completeFrames yields the complete frames.
func (s *frameSplitter) completeFrames() iter.Seq[rawFrame] {
	return func(yield func(rawFrame) bool) {
		for len(s.buf) >= 4 && !s.lostSync {
			p := rawFrame{offset: s.offset}
			p.reason = invalidSizeReason(s.buf)
			if p.reason != "" {
				s.lostSync = true
				p.bytes = s.takeBytes(len(s.buf))
			} else if n := 4 + int(binary.BigEndian.Uint32(s.buf)); n <= len(s.buf) {
				p.bytes = s.takeBytes(n)
			} else {
				return
			}

			if !yield(p) {
				return
			}
		}
	}
}

// remainingFrames yields the complete frames, and then the rest as an incomplete frame.
func (s *frameSplitter) remainingFrames() iter.Seq[rawFrame] {
	return func(yield func(rawFrame) bool) {
		for p := range s.completeFrames() {
			if !yield(p) {
				return
			}
		}
		if len(s.buf) > 0 {
			yield(s.takeIncompleteFrame("the input ends"))
		}
	}
}

// skipGap skips missing bytes. It returns the frame that was cut off by the gap, if there is one. The next frame is
// assumed to begin after the gap.
func (s *frameSplitter) skipGap(missing int) (p rawFrame, cut bool) {
	cut = len(s.buf) > 0
	if cut {
		p = s.takeIncompleteFrame(fmt.Sprintf("the capture lacks %d bytes", missing))
	}
	s.offset += int64(missing)
	return p, cut
}

func (s *frameSplitter) takeIncompleteFrame(reason string) rawFrame {
	p := rawFrame{offset: s.offset, reason: reason + " inside its size prefix"}
	if len(s.buf) >= 4 {
		p.reason = fmt.Sprintf("%s after %d of %d bytes", reason, len(s.buf), 4+int(binary.BigEndian.Uint32(s.buf)))
	}
	p.bytes = s.takeBytes(len(s.buf))
	return p
}

func (s *frameSplitter) takeBytes(n int) []byte {
	b := s.buf[:n:n]
	s.buf = s.buf[n:]
	s.offset += int64(n)
	return b
}

// invalidSizeReason returns why b cannot begin with the size of a frame, or "".
func invalidSizeReason(b []byte) string {
	size := int32(binary.BigEndian.Uint32(b))
	switch {
	case size < 0:
		return fmt.Sprintf("the size %d is negative%s", size, foreignProtocolHint(b))
	case size > maxFrame:
		return fmt.Sprintf("the size %d is above 100 MiB%s", size, foreignProtocolHint(b))
	}
	return ""
}

// foreignProtocolHint names the protocol that the first bytes of a stream look like.
func foreignProtocolHint(b []byte) string {
	switch protocol, _ := codec.Foreign(b); protocol {
	case "":
		return ""
	case "PROXY":
		return ": these are bytes of a PROXY protocol header"
	default:
		return ": these are bytes of " + protocol
	}
}
