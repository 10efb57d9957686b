// Package decompress decompresses the records of a batch with a size limit, because a malicious batch could decompress
// to any size.
package decompress

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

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

// most limits how many batches are decompressed at the same time in the whole process, and so the memory for malicious
// batches.
const most = 2

// ErrTooLarge means that a batch exceeds the limit.
var ErrTooLarge = errors.New("it decompresses to more bytes than allowed")

var (
	errBadSnappy  = errors.New("snappy: it is corrupt")
	xerial        = []byte("\x82SNAPPY\x00")
	decompressing = make(chan struct{}, most)
)

// Bounded decompresses up to a maximum size. It is safe for concurrent use.
type Bounded struct {
	limit int
	zstds sync.Pool // idle decoders; they have no goroutines and need no Close
}

// New returns a Bounded. limit is in bytes and must be above 0.
func New(limit int) *Bounded {
	return &Bounded{limit: limit, zstds: sync.Pool{New: func() any {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(uint64(limit)))
		if err != nil {
			panic(err) // an option is invalid
		}
		return d
	}}}
}

// Limit returns the maximum size in bytes.
func (b *Bounded) Limit() int { return b.limit }

// Records returns the decompressed records of a batch. If the batch is not compressed, the result is p itself, without
// a limit. The error wraps ErrTooLarge, or says why p is corrupt.
func (b *Bounded) Records(p []byte, codec int16) (records []byte, err error) {
	if codec == None {
		return p, nil
	}
	decompressing <- struct{}{}
	defer func() {
		<-decompressing
		if r := recover(); r != nil { // the libraries read untrusted bytes
			records, err = nil, fmt.Errorf("decompress: panic: %v", r)
		}
	}()
	switch codec {
	case Gzip:
		var z *gzip.Reader
		if z, err = gzip.NewReader(bytes.NewReader(p)); err == nil {
			records, err = b.readAll(z)
		}
	case Snappy:
		records, err = b.unsnappy(p)
	case Lz4:
		records, err = b.readAll(lz4.NewReader(bytes.NewReader(p)))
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

func (b *Bounded) readAll(r io.Reader) ([]byte, error) {
	p, err := io.ReadAll(io.LimitReader(r, int64(b.limit)+1))
	if err == nil && len(p) > b.limit {
		err = ErrTooLarge
	}
	return p, err
}

// unsnappy reads a plain block, or the format of Java's library: a header of 16 bytes and several blocks, each after
// its length.
func (b *Bounded) unsnappy(p []byte) ([]byte, error) {
	if len(p) < 16 || !bytes.HasPrefix(p, xerial) {
		return b.unblock(nil, p)
	}
	var all []byte
	for p = p[16:]; len(p) > 0; {
		if len(p) < 4 {
			return nil, errBadSnappy
		}
		size := int64(binary.BigEndian.Uint32(p))
		if p = p[4:]; size > int64(len(p)) {
			return nil, errBadSnappy
		}
		var err error
		if all, err = b.unblock(all, p[:size]); err != nil {
			return nil, err
		}
		p = p[size:]
	}
	return all, nil
}

// unblock decompresses a block and appends the result to dst. The block contains the size of the result. A size above
// 32 times the block is impossible, because two bytes can stand for at most 64.
func (b *Bounded) unblock(dst, block []byte) ([]byte, error) {
	n, err := s2.DecodedLen(block)
	switch {
	case err != nil:
		return nil, err
	case n > b.limit-len(dst):
		return nil, ErrTooLarge
	case n > 32*len(block):
		return nil, errBadSnappy
	}
	out, err := s2.Decode(nil, block)
	if dst == nil || err != nil {
		return out, err
	}
	return append(dst, out...), nil
}
