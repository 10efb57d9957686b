package rules

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// editedFile has the text that a function gives for the number of each read.
type editedFile struct {
	textAt func(read int) string
	reads  int
}

func (f *editedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.reads++
	return strings.NewReader(f.textAt(f.reads)).ReadAt(p, offset)
}

func TestReadDuringAnEditGetsOneText(t *testing.T) {
	t.Parallel()
	before := strings.Repeat("# before\n", 300) // more than one read takes
	after := strings.Repeat("# after the edit\n", 300)
	for lastBefore := range 12 {
		file := &editedFile{textAt: func(read int) string {
			if read <= lastBefore {
				return before
			}
			return after
		}}
		text, err := readUntilStable(file)
		if err != nil || string(text) != before && string(text) != after {
			t.Errorf("with an edit after read %d: got %d bytes and %v, want the old text or the new one",
				lastBefore, len(text), err)
		}
	}
}

func TestReadEndsIfEditsDoNot(t *testing.T) {
	t.Parallel()
	file := &editedFile{textAt: func(read int) string { return fmt.Sprint("# ", read) }}
	if _, err := readUntilStable(file); !errors.Is(err, errChanging) {
		t.Errorf("got %v, want %v", err, errChanging)
	}
}
