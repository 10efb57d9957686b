package source

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// fileList is the Source for files that are read one after the other.
type fileList struct {
	names []string
	stdin io.Reader
	warn  Warn

	since        time.Time // see FilesSince
	oldestFirst  bool      // the files are of one log, and are read in the order of its rotations
	byFirstEvent bool      // see InOrderOfTime

	onNoEvents func() error // see Stdin; nil after the first event

	snapshot *Snapshot // nil before the first call of Next
	unread   []*File

	current *File
	title   string // names the current file in messages
	file    io.ReadCloser
	lines   *reader
}

// Files returns a Source for files, which may be compressed, and may rotate meanwhile. The name - stands for stdin.
func Files(names []string, stdin io.Reader, warn Warn) Source {
	return &fileList{names: names, stdin: stdin, warn: warn}
}

// Stdin returns a Source for standard input. If that ends without any event, the Source calls onNoEvents, and returns
// its error, if it has one.
func Stdin(stdin io.Reader, warn Warn, onNoEvents func() error) Source {
	return &fileList{names: []string{"-"}, stdin: stdin, warn: warn, onNoEvents: onNoEvents}
}

// Next implements Source.
func (f *fileList) Next() (b Batch, err error) {
	if f.snapshot == nil {
		f.snapshot, err = OpenSnapshot(f.names, f.stdin, f.warn)
		if err != nil {
			return b, err
		}
		f.unread = withoutRotatedBefore(f.snapshot.Files, f.since)
		if f.byFirstEvent {
			sortByFirstEvent(f.unread)
		}
		if f.oldestFirst {
			slices.SortStableFunc(f.unread, func(a, b *File) int {
				return compareNewestFirst(parseFileName(b.Name), parseFileName(a.Name))
			})
		}
	}

	switch {
	case f.lines != nil:
		b, err = f.lines.Next()
		if len(b.Lines) > 0 {
			f.onNoEvents = nil
		}
	case len(f.unread) == 0 && f.onNoEvents != nil:
		return b, cmp.Or(f.onNoEvents(), io.EOF)
	case len(f.unread) == 0:
		return b, io.EOF
	default:
		err = f.openNextFile()
	}

	switch {
	case err == nil:
		return b, nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		f.warn(f.title + " is cut off: only the part before the cut is used")
		b.Damaged = f.title
	case errors.Is(err, ErrDamaged):
		f.warn(fmt.Sprintf("%s: %v: its lines may be missing or wrong", f.title, err))
		b.Damaged = f.title
	case err == io.EOF && f.current.HasCorruptHeader():
		f.warn(f.title + " is damaged: it has the name of a compressed file, but does not begin like one")
		b.Damaged = f.title
	case err == io.EOF:
		if l := f.lines; l != nil && l.unwrapper.lineNumber > 0 && l.unwrapper.eventCount+l.unwrapper.unreadable == 0 {
			f.warn(f.title + " has no audit events")
		}
	case strings.Contains(err.Error(), f.title):
		return b, err
	default:
		return b, fmt.Errorf("%s: %w", f.title, err)
	}

	return b, f.closeFile()
}

func (f *fileList) openNextFile() error {
	next := f.unread[0]
	f.unread = f.unread[1:]
	f.current = next
	f.title = next.Title()

	file, err := next.Open()
	if err != nil {
		return err
	}

	f.file = file
	if start := next.findStartOffset(f.since); start > 0 {
		f.file = io.NopCloser(io.NewSectionReader(next.handle, start, next.Size()-start))
		f.title += fmt.Sprintf(" after byte %d", start) // messages count lines from there
	}

	plain, err := newPlainTextReader(f.file)
	if err == nil {
		f.lines = newReader(plain, func(text string) { f.warn(f.title + ": " + text) })
	}
	return err
}

// Close implements Source.
func (f *fileList) Close() error {
	if f.snapshot != nil {
		f.snapshot.Close()
	}
	return f.closeFile()
}

func (f *fileList) closeFile() (err error) {
	if f.lines != nil {
		f.lines.Close() // a decompressor only repeats its read error
	}
	if f.file != nil {
		err = f.file.Close()
	}
	f.lines = nil
	f.file = nil
	return err
}

func (f *fileList) warnUser(text string) { f.warn(text) }
