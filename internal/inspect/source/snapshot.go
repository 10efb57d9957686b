package source

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf8"
)

const (
	// maxHeldFiles limits the files that a snapshot keeps open. Older ones are opened when they are read.
	maxHeldFiles = 512
	// If a log rotates while its files are opened, they are opened again, so many times and after such a pause.
	snapshotAttempts = 10
	snapshotPause    = 10 * time.Millisecond
)

// Snapshot has the files of logs as they were at one moment. Rotation renames, compresses and removes files, also between
// a shell's expansion of audit.jsonl* and the start of the command. A snapshot has each part of such a log once.
type Snapshot struct {
	Files []*File // in the order of the names; those that rotation has added come last

	held  int
	notes []string // for the user
	dirs  directories
}

// File is a file in a Snapshot.
type File struct {
	Name string // as the file is called now; - for standard input
	Log  string // the name without what rotation has added

	stdin io.Reader
	info  fs.FileInfo // nil for standard input
	held  *os.File    // may be nil
}

// OpenSnapshot opens the files. The name - stands for stdin. The caller must call Close.
func OpenSnapshot(names []string, stdin io.Reader, warn Warn) (*Snapshot, error) {
	var logs []string
	byLog := map[string][]fileName{}
	places := map[string]int{} // position of each stem among the names
	for i, name := range names {
		n := parseFileName(name)
		if byLog[n.log] == nil {
			logs = append(logs, n.log)
		}
		byLog[n.log] = append(byLog[n.log], n)
		if _, seen := places[n.stem]; !seen {
			places[n.stem] = i - len(names) // so files that were not named come last
		}
	}
	beside := rotatedBeside(names) // before the files are opened, or a rotation could add one whose lines are read
	s := &Snapshot{dirs: directories{}}
	for _, log := range logs {
		if log == "-" {
			s.Files = append(s.Files, &File{Name: log, Log: log, stdin: stdin})
		} else if err := s.addLog(byLog[log]); err != nil {
			s.Close()
			return nil, err
		}
	}
	place := map[*File]int{}
	for _, f := range s.Files {
		place[f] = places[parseFileName(f.Name).stem]
	}
	slices.SortStableFunc(s.Files, func(a, b *File) int { return place[a] - place[b] })
	s.noteUnread(names, beside)
	for _, note := range s.notes {
		warn(note)
	}
	return s, nil
}

// noteUnread adds a warning for each log whose current file is read without all its rotated ones.
func (s *Snapshot) noteUnread(names []string, beside map[string][]fileName) {
	covered := map[string]bool{}
	for _, name := range names {
		covered[parseFileName(name).absoluteStem()] = true
	}
	for _, f := range s.Files {
		covered[parseFileName(f.Name).absoluteStem()] = true
	}
	for _, log := range names {
		unread := 0
		for _, n := range beside[log] {
			if stem := n.absoluteStem(); !covered[stem] {
				covered[stem] = true // the plain and the compressed form count once
				unread++
			}
		}
		if unread > 0 {
			s.notes = append(s.notes, fmt.Sprintf("%s has rotated files that are not read (%d): for the whole log, write %[1]s*", log, unread))
		}
	}
}

// Close closes the files.
func (s *Snapshot) Close() {
	for _, f := range s.Files {
		f.close()
	}
}

// addLog opens the files of one log, until no rotation has disturbed that.
func (s *Snapshot) addLog(named []fileName) error {
	for attempt := 1; ; attempt++ {
		part := &Snapshot{held: s.held, dirs: s.dirs}
		present, err := part.openLog(named)
		if err != nil {
			part.Close()
			return err
		}
		if attempt == snapshotAttempts || part.unmoved(named[0].log, present) {
			s.Files = append(s.Files, part.Files...)
			s.notes = append(s.notes, part.notes...)
			s.held = part.held
			return nil
		}
		part.Close()
		time.Sleep(snapshotPause)
	}
}

// openLog opens the current file first, and only then looks for the older ones. So none can slip between them. It returns
// the rotated files that it has seen.
func (s *Snapshot) openLog(named []fileName) (present []fileName, err error) {
	log := named[0].log
	var vanished error
	if slices.ContainsFunc(named, func(n fileName) bool { return !n.rotated() }) {
		vanished = s.open(log, log)
		if vanished != nil && !errors.Is(vanished, fs.ErrNotExist) {
			return nil, vanished
		}
	}
	rotated := slices.DeleteFunc(slices.Clone(named), func(n fileName) bool { return !n.rotated() })
	if len(rotated) == 0 && vanished == nil {
		return nil, nil
	}
	present = s.dirs.rotatedFiles(log)
	if vanished != nil && len(present) == 0 {
		return nil, vanished
	}
	for _, n := range rotatedSince(named, present) {
		rotated = append(rotated, n)
		s.notes = append(s.notes, n.path+" is read too: it is one of the newest rotated files of this log")
	}
	slices.SortFunc(rotated, newestFirst)
	rotated = slices.Compact(rotated)
	if err := s.openRotated(rotated, len(named) > 1, present); err != nil {
		return nil, err
	}
	if len(s.Files) == 0 {
		return nil, &fs.PathError{Op: "open", Path: named[0].path, Err: errors.New("no such file or directory")}
	}
	// The current file may have become an old one meanwhile. Then all of it is needed, or it would not join the next.
	if first := s.Files[0]; first.held != nil {
		first.info, err = first.held.Stat()
	}
	return present, err
}

// openRotated opens rotated files, which are sorted. listed says that the names may come from a shell's pattern.
func (s *Snapshot) openRotated(names []fileName, listed bool, present []fileName) error {
	for len(names) > 0 {
		forms := 1
		for forms < len(names) && names[forms].stem == names[0].stem {
			forms++
		}
		n := names[0]
		err := s.openForms(names[:forms])
		names = names[forms:]
		switch {
		case err == nil:
		case !errors.Is(err, fs.ErrNotExist):
			return err
		case n.temporary() && listed: // a crash has left it, and its source has expired since
		case n.temporary():
			return s.open(n.path, n.log)
		case !listed || len(present) == 0 && len(s.dirs.rotatedFiles(n.log)) == 0:
			return err
		case n.date == "": // the file has a higher number now
		default:
			// Files expire together, but in no order. Older ones that are still there would stand before a hole.
			if len(names) == 0 || expiring(names[len(names)-1]) {
				s.notes = append(s.notes, n.path+" has just expired")
				return nil
			}
			return err
		}
	}
	return nil
}

// expiring reports whether a file is gone, or goes in a moment.
func expiring(n fileName) bool {
	for range snapshotAttempts {
		exists := slices.ContainsFunc(append([]string{""}, compressedEndings...), func(ending string) bool {
			_, err := os.Stat(n.stem + ending)
			return err == nil
		})
		if !exists {
			return true
		}
		time.Sleep(snapshotPause)
	}
	return false
}

// openForms opens a rotated file, of which the names are the plain and the compressed forms. The plain form is removed
// only when the compressed one is complete.
func (s *Snapshot) openForms(forms []fileName) error {
	before := len(s.Files)
	for _, n := range forms {
		if n.temporary() {
			continue
		}
		if err := s.open(n.path, n.log); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if opened := s.Files[before:]; len(opened) == 2 && isCopy(opened[1], opened[0]) {
		opened[1].close()
		s.Files = s.Files[:before+1]
	}
	if len(s.Files) > before {
		return nil
	}
	n := forms[0]
	missing := s.open(n.stem, n.log)
	for _, ending := range compressedEndings {
		if !errors.Is(missing, fs.ErrNotExist) {
			return missing
		}
		missing = s.open(n.stem+ending, n.log)
	}
	if notFound, ok := errors.AsType[*fs.PathError](missing); ok && errors.Is(missing, fs.ErrNotExist) {
		notFound.Path = n.path
	}
	return missing
}

// isCopy reports whether a compressed file, which may be unfinished, begins like a plain one.
func isCopy(compressed, plain *File) bool {
	if compressed.info.Size() < magicSize {
		return true
	}
	return bytes.HasPrefix(plain.head(), compressed.head())
}

func (s *Snapshot) open(path, log string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	f := &File{Name: path, Log: log, info: info}
	if info.Mode().IsRegular() && s.held < maxHeldFiles { // opening a pipe would wait for its writer
		f.held, err = os.Open(path)
		if err != nil {
			return err
		}
		f.info, err = f.held.Stat()
		if err != nil {
			f.close()
			return err
		}
		s.held++
	}
	s.Files = append(s.Files, f)
	return nil
}

// unmoved reports whether the names that rotation uses again still lead to the same files.
func (s *Snapshot) unmoved(log string, present []fileName) bool {
	numbered := false
	for _, f := range s.Files {
		n := parseFileName(f.Name)
		if n.date != "" || !f.Regular() {
			continue
		}
		numbered = numbered || n.rotated()
		now, err := os.Stat(f.Name)
		if err != nil || !os.SameFile(now, f.info) {
			return false
		}
	}
	return !numbered || slices.Equal(present, s.dirs.rotatedFiles(log))
}

// Regular reports whether the file can be read more than once.
func (f *File) Regular() bool { return f.info != nil && f.info.Mode().IsRegular() }

// Size returns the size of a regular file at the time of the snapshot, and 0 for others.
func (f *File) Size() int64 {
	if !f.Regular() {
		return 0
	}
	return f.info.Size()
}

// Title returns the name of the file for messages.
func (f *File) Title() string {
	if f.info == nil {
		return "standard input"
	}
	return f.Name
}

// Open returns the bytes that the file had at the time of the snapshot.
func (f *File) Open() (io.ReadCloser, error) {
	switch {
	case f.info == nil:
		return io.NopCloser(f.stdin), nil
	case f.held != nil:
		return io.NopCloser(io.NewSectionReader(f.held, 0, f.Size())), nil
	}
	file, err := os.Open(f.Name)
	if err != nil || !f.Regular() {
		return file, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(file, f.Size()), file}, nil
}

// LostItsFormat reports whether a file has the name of a compressed one, but begins neither like that nor like text.
func (f *File) LostItsFormat() bool {
	if !f.Regular() || !slices.Contains(compressedEndings, filepath.Ext(f.Name)) {
		return false
	}
	raw, err := f.Open()
	if err != nil {
		return false
	}
	defer raw.Close()
	magic, _ := io.ReadAll(io.LimitReader(raw, magicSize)) // whoever reads the whole file gets the error
	if compressionOf(magic) != nil {
		return false
	}
	head := f.head()
	return len(head) == 0 || !utf8.Valid(head[:min(len(head), 32)])
}

// head returns the start of a regular file's text, as far as it can be read.
func (f *File) head() []byte {
	const size = 4 << 10
	if !f.Regular() {
		return nil
	}
	raw, err := f.Open()
	if err != nil {
		return nil
	}
	defer raw.Close()
	plain, err := unpacked(raw)
	if err != nil {
		return nil
	}
	defer plain.Close()
	head, _ := io.ReadAll(io.LimitReader(plain, size)) // whoever reads the whole file gets the error
	return head
}

func (f *File) close() {
	if f.held != nil {
		f.held.Close()
	}
}
