package source

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// InOrderOfTime makes a source of files read them in the order of their first events, whatever the order of their names
// was. It has no effect on other sources, or after the first call of Next.
func InOrderOfTime(s Source) Source {
	if list, isFiles := s.(*fileList); isFiles {
		list.byFirstEvent = true
	}
	return s
}

// sortByFirstEvent puts the files first whose first event cannot be read in advance, such as pipes.
func sortByFirstEvent(files []*File) {
	if len(files) < 2 {
		return
	}

	type firstEvent struct {
		at     time.Time
		stream string
	}

	firsts := map[*File]firstEvent{}
	for _, f := range files {
		at, stream := f.peekFirstEvent()
		firsts[f] = firstEvent{at: at, stream: stream}
	}
	slices.SortStableFunc(files, func(a, b *File) int {
		return cmp.Or(firsts[a].at.Compare(firsts[b].at), cmp.Compare(firsts[a].stream, firsts[b].stream))
	})
}

// peekFirstEvent returns zero values if the file does not begin with events. Whoever reads the file gets its errors.
func (f *File) peekFirstEvent() (writtenAt time.Time, stream string) {
	if !f.IsRegular() {
		return time.Time{}, ""
	}
	file, err := f.Open()
	if err != nil {
		return time.Time{}, ""
	}
	defer file.Close()
	plain, err := newPlainTextReader(file)
	if err != nil {
		return time.Time{}, ""
	}
	lines := newReader(plain, func(string) {})
	defer lines.Close()

	const maxBatches = 16 // a container's log can begin with much other text
	for range maxBatches {
		batch, err := lines.Next()
		if err != nil {
			break
		}
		for text := range bytes.Lines(batch.Lines) {
			line := auditline.Scan(text)
			if at, ok := line.Written(); ok {
				return at, string(line.Stream)
			}
		}
	}
	return time.Time{}, ""
}
