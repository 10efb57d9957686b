package decompress

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// decoderBytes covers the tables and small buffers of any decoder.
const decoderBytes = 256 << 10

// Stream returns a reader for the records of a compressed batch, and about how much memory it will take, in bytes. A
// window or block above limit gives ErrTooLarge, now or while reading. franz-go and librdkafka write a whole batch as
// one snappy block, so such a batch must fit the limit.
func Stream(p []byte, codec int16, limit int) (r io.Reader, memory int, err error) {
	switch codec {
	case Gzip:
		r, err = gzip.NewReader(bytes.NewReader(p))
	case Snappy:
		for blocks := newSnappyReader(p, limit); len(blocks.rest) > 0 && err == nil; {
			var size int
			_, size, err = blocks.nextBlock()
			memory = max(memory, size)
		}
		r = newSnappyReader(p, limit)
	case Lz4:
		const atBlockSize = 5
		memory = 16 << 20 // two blocks of the oldest format
		if len(p) > atBlockSize && bytes.HasPrefix(p, []byte("\x04\x22\x4d\x18")) {
			memory = 2 << (8 + 2*(p[atBlockSize]>>4&7))
		}
		r = lz4.NewReader(bytes.NewReader(p))
	case Zstd:
		r, memory, err = newZstdStream(p, limit)
	default:
		err = fmt.Errorf("compression %d is not known", codec)
	}

	return panicSafeReader{r}, memory + decoderBytes, err
}

func newZstdStream(p []byte, limit int) (stream io.Reader, memoryBytes int, err error) {
	var h zstd.Header
	if err := h.Decode(p); err != nil {
		return nil, 0, err
	}

	window := h.WindowSize
	if h.SingleSegment {
		window = h.FrameContentSize
	}
	if window > uint64(limit) {
		return nil, 0, ErrTooLarge
	}

	window = max(window, 1<<20) // later frames must not need more
	r, err := zstd.NewReader(bytes.NewReader(p), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(window))
	return r, int(window) + 1<<20, err
}

// panicSafeReader turns a panic into an error, because the libraries read untrusted bytes.
type panicSafeReader struct{ io.Reader }

// Read implements io.Reader.
func (psr panicSafeReader) Read(p []byte) (n int, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("decompress: panic: %v", r)
		}
	}()
	return psr.Reader.Read(p)
}

// snappyReader reads a plain block, or the format of Java's library: a header of 16 bytes and several blocks, each
// after its length.
type snappyReader struct {
	rest           []byte
	framed         bool
	limit          int // the maximum size of a decoded block
	buffer, unread []byte
}

func newSnappyReader(p []byte, limit int) *snappyReader {
	if len(p) >= 16 && bytes.HasPrefix(p, xerialMagic) {
		return &snappyReader{rest: p[16:], framed: true, limit: limit}
	}
	return &snappyReader{rest: p, limit: limit}
}

// nextBlock returns the next block, and the size that it claims for its result. A size above 32 times the block is
// impossible, because two bytes can stand for at most 64.
func (s *snappyReader) nextBlock() (block []byte, size int, err error) {
	block = s.rest
	s.rest = nil
	if s.framed {
		if len(block) < 4 || int64(binary.BigEndian.Uint32(block)) > int64(len(block)-4) {
			return nil, 0, errBadSnappy
		}
		end := 4 + binary.BigEndian.Uint32(block)
		block, s.rest = block[4:end], block[end:]
	}

	size, err = s2.DecodedLen(block)
	switch {
	case size > s.limit:
		err = ErrTooLarge
	case size > 32*len(block):
		err = errBadSnappy
	}
	return block, size, err
}

// Read implements io.Reader.
func (s *snappyReader) Read(p []byte) (int, error) {
	for len(s.unread) == 0 {
		if len(s.rest) == 0 {
			return 0, io.EOF
		}
		block, _, err := s.nextBlock()
		if err == nil {
			s.buffer, err = s2.Decode(s.buffer, block)
		}
		if err != nil {
			return 0, err
		}
		s.unread = s.buffer
	}

	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}
