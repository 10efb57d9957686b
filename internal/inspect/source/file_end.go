package source

import (
	"fmt"
	"io"
	"os"
)

// FileEnd returns a Source for the whole lines in the last maxBytes of an uncompressed regular file. It ends where the
// file ends now.
func FileEnd(path string, maxBytes int64) (Source, error) {
	info, err := os.Stat(path) // opening a pipe would wait
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}

	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}

	start := max(0, info.Size()-maxBytes)
	lines := newReader(struct {
		io.Reader
		io.Closer
	}{Reader: io.NewSectionReader(file, start, info.Size()-start), Closer: file}, nil)
	lines.midLine = start > 0
	return lines, nil
}
