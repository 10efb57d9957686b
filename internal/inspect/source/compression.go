package source

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/ackproxy/ackproxy/internal/util/files"
)

const magicSize = 6

// ErrDamaged means that the rest of a compressed file cannot be decompressed.
var ErrDamaged = errors.New("the compressed file is damaged")

var errUnsupported = errors.New("it is compressed")

// wrapAsDamaged marks an error of a decompressor as ErrDamaged, unless the file's content is not its cause.
func wrapAsDamaged(err error) error {
	_, unreadable := errors.AsType[*fs.PathError](err)
	isUnrelatedToContent := unreadable || errors.Is(err, errUnsupported) || errors.Is(err, context.Canceled)
	if err == nil || err == io.EOF || isUnrelatedToContent {
		return err
	}
	return fmt.Errorf("%w (%w)", ErrDamaged, err)
}

// stickyErrorReader repeats its first error, which not all libraries do.
type stickyErrorReader struct {
	io.ReadCloser
	err error
}

// Read implements io.Reader.
func (r *stickyErrorReader) Read(p []byte) (n int, err error) {
	if r.err == nil {
		n, err = r.ReadCloser.Read(p)
		r.err = wrapAsDamaged(err)
	}
	return n, r.err
}

type decompressor func(io.Reader) (io.ReadCloser, error)

// compressions are known by their first bytes, because the names of rotated files differ too much.
var compressions = map[string]decompressor{
	"\x1f\x8b":           func(r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) },
	"BZh":                func(r io.Reader) (io.ReadCloser, error) { return io.NopCloser(bzip2.NewReader(r)), nil },
	"\x04\x22\x4d\x18":   func(r io.Reader) (io.ReadCloser, error) { return io.NopCloser(lz4.NewReader(r)), nil },
	"\xff\x06\x00\x00sN": func(r io.Reader) (io.ReadCloser, error) { return io.NopCloser(s2.NewReader(r)), nil },
	"\x28\xb5\x2f\xfd": func(r io.Reader) (io.ReadCloser, error) {
		z, err := zstd.NewReader(r)
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	},
	"\xfd7zXZ":   unsupportedDecompressor("xz", "xz -dc"),
	"PK\x03\x04": unsupportedDecompressor("zip", "unzip -p"),
}

func unsupportedDecompressor(name, command string) decompressor {
	return func(io.Reader) (io.ReadCloser, error) {
		return nil, fmt.Errorf("%w with %s: pipe the output of %s FILE into ackproxy", errUnsupported, name, command)
	}
}

func detectDecompressor(head []byte) decompressor {
	for magic, open := range compressions {
		if bytes.HasPrefix(head, []byte(magic)) {
			return open
		}
	}
	return nil
}

// startsWithCompressionMagic reports whether a line of a text is the beginning of a compressed file.
func startsWithCompressionMagic(line []byte) bool {
	if bytes.HasPrefix(line, []byte("BZh")) { // these letters alone may be text
		return bytes.Contains(line, []byte("1AY&SY"))
	}
	return len(line) > 0 && line[0] != '{' && detectDecompressor(line) != nil
}

// newPlainTextReader returns the text of a file in UTF-8, without compression.
func newPlainTextReader(in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReader(in)
	head, err := b.Peek(magicSize)
	if err != nil && err != io.EOF {
		return nil, err
	}

	plain := io.NopCloser(b)
	if open := detectDecompressor(head); open != nil {
		if plain, err = open(b); err != nil {
			return nil, wrapAsDamaged(err)
		}
		plain = &stickyErrorReader{ReadCloser: plain}
	}

	text := bufio.NewReader(plain)
	_ = skipLeadingZeroBytes(text) // a file or a decompressor repeats its error at the next read

	var converted io.Reader = text
	if start, _ := text.Peek(2); string(start) != `{"` { // as ackproxy writes it, a log is spared the copy
		converted = files.NewTextReader(text)
	}
	return struct {
		io.Reader
		io.Closer
	}{Reader: converted, Closer: plain}, nil
}

// skipLeadingZeroBytes is trimLeadingZeroBytes for a stream. The hole that copytruncate leaves is as large as the file
// was.
func skipLeadingZeroBytes(r *bufio.Reader) error {
	for {
		next, err := r.Peek(1)
		if err != nil || next[0] != 0 {
			return err
		}
		buffered, _ := r.Peek(r.Buffered())
		_, _ = r.Discard(len(buffered) - len(trimLeadingZeroBytes(buffered))) // they are in the buffer
	}
}
