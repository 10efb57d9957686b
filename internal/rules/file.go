package rules

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// MaxFileBytes is the size of the largest rules file, and of a ConfigMap.
const MaxFileBytes = 1 << 20

const maxReads = 100

var errChanging = errors.New("another process keeps writing it")

// ReadFile returns the text of a rules file.
func ReadFile(path string) ([]byte, error) {
	f, _, err := files.Open(path)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, failed.Err // callers name the path
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readUntilStable(f)
}

// readUntilStable reads until it gets the same text twice. Commands such as pause write the file in place, so one read
// can have the beginning of the old text and the end of the new one. A lock would let any reader of the file hold up a
// proxy.
func readUntilStable(f io.ReaderAt) ([]byte, error) {
	var before []byte
	for i := range maxReads {
		text, err := io.ReadAll(io.NewSectionReader(f, 0, MaxFileBytes+1))
		switch {
		case err != nil:
			return nil, err
		case len(text) > MaxFileBytes:
			return nil, fmt.Errorf("it is larger than %s", settings.FormatSize(MaxFileBytes))
		case i > 0 && bytes.Equal(text, before):
			return text, nil
		}
		before = text
	}

	return nil, errChanging
}
