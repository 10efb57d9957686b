package auditlog

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// fileList is the Source for files that are read one after the other.
type fileList struct {
	names []string
	stdin io.Reader
	warn  Warn

	title string // of the current file, for messages
	file  io.ReadCloser
	lines Source
}

// Files returns a Source for files, which may be compressed. The name - stands for stdin.
func Files(names []string, stdin io.Reader, warn Warn) Source {
	return &fileList{names: names, stdin: stdin, warn: warn}
}

// Next implements Source.
func (f *fileList) Next() (b Batch, err error) {
	switch {
	case f.lines != nil:
		b, err = f.lines.Next()
	case len(f.names) == 0:
		return b, io.EOF
	default:
		err = f.openNext()
	}
	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, io.ErrUnexpectedEOF): // a file that is still being compressed ends like this
		f.warn(f.title + " is cut off: only the part before the cut is used")
	case err == io.EOF:
	case strings.Contains(err.Error(), f.title):
		return b, err
	default:
		return b, fmt.Errorf("%s: %w", f.title, err)
	}
	return b, f.Close()
}

func (f *fileList) openNext() error {
	f.title, f.names = f.names[0], f.names[1:]
	if f.title == "-" {
		f.title, f.file = "standard input", io.NopCloser(f.stdin)
	} else {
		file, err := os.Open(f.title)
		if err != nil {
			return err
		}
		f.file = file
	}
	plain, err := unpacked(f.file)
	if err == nil {
		f.lines = newReader(plain, func(text string) { f.warn(f.title + ": " + text) })
	}
	return err
}

// Close implements Source.
func (f *fileList) Close() (err error) {
	if f.lines != nil {
		f.lines.Close() // a decompressor only repeats its read error
	}
	if f.file != nil {
		err = f.file.Close()
	}
	f.lines, f.file = nil, nil
	return err
}

// unpacked decompresses gzip and zstd. It looks at the first bytes, because the names of rotated files differ too much.
func unpacked(in io.Reader) (io.ReadCloser, error) {
	b := bufio.NewReader(in)
	start, err := b.Peek(4)
	switch {
	case err != nil && err != io.EOF:
		return nil, err
	case bytes.HasPrefix(start, []byte("\x1f\x8b")):
		return gzip.NewReader(b)
	case bytes.Equal(start, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(b)
		if err != nil {
			return nil, err
		}
		return z.IOReadCloser(), nil
	}
	return io.NopCloser(b), nil
}
