// Package decompress decompresses the records of a batch with a size limit, because a malicious batch could decompress
// to any size. Start with Bounded.
package decompress

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codecs, with the numbers in the attributes of a batch.
const (
	None int16 = iota
	Gzip
	Snappy
	Lz4
	Zstd
)

// ErrTooLarge means that a batch exceeds the limit.
var ErrTooLarge = errors.New("it decompresses to more bytes than allowed")

var (
	errBadSnappy = errors.New("snappy: it is corrupt")
	xerialMagic  = []byte("\x82SNAPPY\x00")
)

// Bounded decompresses up to a maximum size. It is safe for concurrent use.
type Bounded struct {
	limit int
	zstds sync.Pool // idle decoders; they have no goroutines and need no Close
}

// New returns a Bounded. limit is in bytes and must be above 0.
func New(limit int) *Bounded {
	return &Bounded{limit: limit, zstds: sync.Pool{New: func() any {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(uint64(limit)))
		if err != nil {
			panic(err) // an option is invalid
		}
		return d
	}}}
}

// Records returns the decompressed records of a batch. If the batch is not compressed, the result is p itself, without
// a limit. The error wraps ErrTooLarge, or says why p is corrupt.
func (b *Bounded) Records(p []byte, codec int16) (records []byte, err error) {
	if codec == None {
		return p, nil
	}
	defer func() {
		if r := recover(); r != nil { // the libraries read untrusted bytes
			records, err = nil, fmt.Errorf("decompress: panic: %v", r)
		}
	}()

	switch codec {
	case Gzip:
		var z *gzip.Reader
		z, err = gzip.NewReader(bytes.NewReader(p))
		if err == nil {
			records, err = b.readAllWithinLimit(z)
		}
	case Snappy:
		records, err = b.decodeSnappy(p)
	case Lz4:
		records, err = b.readAllWithinLimit(lz4.NewReader(bytes.NewReader(p)))
	case Zstd:
		z := b.zstds.Get().(*zstd.Decoder)
		records, err = z.DecodeAll(p, nil)
		b.zstds.Put(z)
		if errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
			err = ErrTooLarge
		}
	default:
		err = fmt.Errorf("compression %d is not known", codec)
	}

	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	return records, nil
}

// decodeSnappy copies nothing if the batch is one block, which states its size.
func (b *Bounded) decodeSnappy(p []byte) ([]byte, error) {
	blocks := newSnappyReader(p, b.limit)
	if blocks.framed || len(p) == 0 {
		return b.readAllWithinLimit(blocks)
	}

	block, _, err := blocks.nextBlock()
	if err != nil {
		return nil, err
	}
	return s2.Decode(nil, block)
}

func (b *Bounded) readAllWithinLimit(r io.Reader) ([]byte, error) {
	p, err := io.ReadAll(io.LimitReader(r, int64(b.limit)+1))
	if err == nil && len(p) > b.limit {
		err = ErrTooLarge
	}
	return p, err
}
