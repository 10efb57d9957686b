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
	// maxOpenFiles limits the files that a snapshot keeps open. Older ones are opened when they are read.
	maxOpenFiles = 512
	// If a log rotates while its files are opened, they are opened again, so many times and after such a pause.
	snapshotAttempts = 10
	snapshotPause    = 10 * time.Millisecond
)

// Snapshot has the files of logs as they were at one moment. Rotation renames, compresses and removes files, also
// between a shell's expansion of audit.jsonl* and the start of the command. A snapshot has each part of such a log
// once.
type Snapshot struct {
	Files []*File // in the order of the names; those that rotation has added come last

	openFiles int
	warnings  []string // for the user
	dirs      dirListingCache
}

// File is a file in a Snapshot.
type File struct {
	Name string // as the file is called now; - for standard input
	Log  string // the name without what rotation has added

	stdin  io.Reader
	info   fs.FileInfo // nil for standard input
	handle *os.File    // may be nil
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

	// before the files are opened, or a rotation could add one whose lines are read
	beside := listRotatedInSameDirs(names)
	s := &Snapshot{dirs: dirListingCache{}}
	for _, log := range logs {
		if log == "-" {
			s.Files = append(s.Files, &File{Name: log, Log: log, stdin: stdin})
		} else if err := s.openLogWithRetries(byLog[log]); err != nil {
			s.Close()
			return nil, err
		}
	}

	place := map[*File]int{}
	for _, f := range s.Files {
		place[f] = places[parseFileName(f.Name).stem]
	}

	slices.SortStableFunc(s.Files, func(a, b *File) int { return place[a] - place[b] })
	s.warnOfUnreadRotatedFiles(names, beside)
	for _, note := range s.warnings {
		warn(note)
	}
	return s, nil
}

// warnOfUnreadRotatedFiles adds a warning for each log whose current file is read without all its rotated ones.
func (s *Snapshot) warnOfUnreadRotatedFiles(names []string, rotatedByLog map[string][]fileName) {
	covered := map[string]bool{}
	for _, name := range names {
		covered[parseFileName(name).absoluteStem()] = true
	}

	for _, f := range s.Files {
		covered[parseFileName(f.Name).absoluteStem()] = true
	}

	for _, log := range names {
		unread := 0
		for _, n := range rotatedByLog[log] {
			if stem := n.absoluteStem(); !covered[stem] {
				covered[stem] = true // the plain and the compressed form count once
				unread++
			}
		}

		if unread > 0 {
			s.warnings = append(s.warnings,
				fmt.Sprintf("%s has rotated files that are not read (%d): for the whole log, write %[1]s*",
					log, unread))
		}
	}
}

// Close closes the files.
func (s *Snapshot) Close() {
	for _, f := range s.Files {
		f.close()
	}
}

// openLogWithRetries opens the files of one log, until no rotation has disturbed that.
func (s *Snapshot) openLogWithRetries(named []fileName) error {
	for attempt := 1; ; attempt++ {
		part := &Snapshot{openFiles: s.openFiles, dirs: s.dirs}
		present, err := part.openLogFiles(named)
		if err != nil {
			part.Close()
			return err
		}

		if attempt == snapshotAttempts || part.isUnaffectedByRotation(named[0].log, present) {
			s.Files = append(s.Files, part.Files...)
			s.warnings = append(s.warnings, part.warnings...)
			s.openFiles = part.openFiles
			return nil
		}

		part.Close()
		time.Sleep(snapshotPause)
	}
}

// openLogFiles opens the current file first, and only then looks for the older ones. So none can slip between them. It
// returns the rotated files that it has seen.
func (s *Snapshot) openLogFiles(named []fileName) (present []fileName, err error) {
	log := named[0].log
	var vanished error
	if slices.ContainsFunc(named, func(n fileName) bool { return !n.isRotated() }) {
		vanished = s.openAndAddFile(log, log)
		if vanished != nil && !errors.Is(vanished, fs.ErrNotExist) {
			return nil, vanished
		}
	}

	rotated := slices.DeleteFunc(slices.Clone(named), func(n fileName) bool { return !n.isRotated() })
	if len(rotated) == 0 && vanished == nil {
		return nil, nil
	}

	present = s.dirs.rotatedFiles(log)
	if vanished != nil && len(present) == 0 {
		return nil, vanished
	}

	for _, n := range filesRotatedSinceGlob(named, present) {
		rotated = append(rotated, n)
		s.warnings = append(s.warnings, n.path+" is read too: it is one of the newest rotated files of this log")
	}

	slices.SortFunc(rotated, compareNewestFirst)
	rotated = slices.Compact(rotated)
	if err := s.openRotatedFiles(rotated, len(named) > 1, present); err != nil {
		return nil, err
	}
	if len(s.Files) == 0 {
		return nil, &fs.PathError{Op: "open", Path: named[0].path, Err: errors.New("no such file or directory")}
	}

	// The current file may have become an old one meanwhile. Then all of it is needed, or it would not join the next.
	if first := s.Files[0]; first.handle != nil {
		first.info, err = first.handle.Stat()
	}
	return present, err
}

// openRotatedFiles opens rotated files, which are sorted. mayBeFromGlob refers to a shell's pattern.
func (s *Snapshot) openRotatedFiles(names []fileName, mayBeFromGlob bool, present []fileName) error {
	for len(names) > 0 {
		forms := 1
		for forms < len(names) && names[forms].stem == names[0].stem {
			forms++
		}

		n := names[0]
		err := s.openPlainOrCompressed(names[:forms])
		names = names[forms:]
		switch {
		case err == nil:
		case !errors.Is(err, fs.ErrNotExist):
			return err
		case n.isTemporary() && mayBeFromGlob: // a crash has left it, and its source has expired since
		case n.isTemporary():
			return s.openAndAddFile(n.path, n.log)
		case !mayBeFromGlob || (len(present) == 0 && len(s.dirs.rotatedFiles(n.log)) == 0):
			return err
		case n.date == "": // the file has a higher number now
		default:
			// Files expire together, but in no order. Older ones that are still there would stand before a hole.
			if len(names) == 0 || awaitFileRemoval(names[len(names)-1]) {
				s.warnings = append(s.warnings, n.path+" has just expired")
				return nil
			}
			return err
		}
	}

	return nil
}

// awaitFileRemoval reports whether a file is gone, or goes in a moment.
func awaitFileRemoval(n fileName) (isGone bool) {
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

// openPlainOrCompressed opens a rotated file, of which the names are the plain and the compressed forms. The plain form
// is removed only when the compressed one is complete.
func (s *Snapshot) openPlainOrCompressed(forms []fileName) error {
	before := len(s.Files)
	for _, n := range forms {
		if n.isTemporary() {
			continue
		}
		if err := s.openAndAddFile(n.path, n.log); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	if opened := s.Files[before:]; len(opened) == 2 && isCompressedCopyOf(opened[1], opened[0]) {
		opened[1].close()
		s.Files = s.Files[:before+1]
	}
	if len(s.Files) > before {
		return nil
	}

	n := forms[0]
	missing := s.openAndAddFile(n.stem, n.log)
	for _, ending := range compressedEndings {
		if !errors.Is(missing, fs.ErrNotExist) {
			return missing
		}
		missing = s.openAndAddFile(n.stem+ending, n.log)
	}

	if notFound, ok := errors.AsType[*fs.PathError](missing); ok && errors.Is(missing, fs.ErrNotExist) {
		notFound.Path = n.path
	}
	return missing
}

// isCompressedCopyOf reports whether a compressed file, which may be unfinished, begins like a plain one.
func isCompressedCopyOf(compressed, plain *File) bool {
	if compressed.info.Size() < magicSize {
		return true
	}
	return bytes.HasPrefix(plain.readTextPrefix(), compressed.readTextPrefix())
}

func (s *Snapshot) openAndAddFile(path, log string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}

	f := &File{Name: path, Log: log, info: info}
	if info.Mode().IsRegular() && s.openFiles < maxOpenFiles { // opening a pipe would wait for its writer
		f.handle, err = os.Open(path)
		if err != nil {
			return err
		}
		f.info, err = f.handle.Stat()
		if err != nil {
			f.close()
			return err
		}
		s.openFiles++
	}

	s.Files = append(s.Files, f)
	return nil
}

// isUnaffectedByRotation reports whether the names that rotation uses again still lead to the same files.
func (s *Snapshot) isUnaffectedByRotation(log string, present []fileName) bool {
	numbered := false
	for _, f := range s.Files {
		n := parseFileName(f.Name)
		if n.date != "" || !f.IsRegular() {
			continue
		}
		numbered = numbered || n.isRotated()
		now, err := os.Stat(f.Name)
		if err != nil || !os.SameFile(now, f.info) {
			return false
		}
	}

	return !numbered || slices.Equal(present, s.dirs.rotatedFiles(log))
}

// IsRegular reports whether the file can be read more than once.
func (f *File) IsRegular() bool { return f.info != nil && f.info.Mode().IsRegular() }

// Size returns the size of a regular file at the time of the snapshot, and 0 for others.
func (f *File) Size() int64 {
	if !f.IsRegular() {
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
	case f.handle != nil:
		return io.NopCloser(io.NewSectionReader(f.handle, 0, f.Size())), nil
	}

	file, err := os.Open(f.Name)
	if err != nil || !f.IsRegular() {
		return file, err
	}

	return struct {
		io.Reader
		io.Closer
	}{Reader: io.LimitReader(file, f.Size()), Closer: file}, nil
}

// HasCorruptHeader reports whether a file has the name of a compressed one, but begins neither like that nor like text.
func (f *File) HasCorruptHeader() bool {
	if !f.IsRegular() || !slices.Contains(compressedEndings, filepath.Ext(f.Name)) {
		return false
	}

	raw, err := f.Open()
	if err != nil {
		return false
	}
	defer raw.Close()

	magic, _ := io.ReadAll(io.LimitReader(raw, magicSize)) // whoever reads the whole file gets the error
	if detectDecompressor(magic) != nil {
		return false
	}

	head := f.readTextPrefix()
	return len(head) == 0 || !utf8.Valid(head[:min(len(head), 32)])
}

// readTextPrefix returns the start of a regular file's text, as far as it can be read.
func (f *File) readTextPrefix() []byte {
	const size = 4 << 10
	if !f.IsRegular() {
		return nil
	}

	raw, err := f.Open()
	if err != nil {
		return nil
	}
	defer raw.Close()

	plain, err := newPlainTextReader(raw)
	if err != nil {
		return nil
	}
	defer plain.Close()

	head, _ := io.ReadAll(io.LimitReader(plain, size)) // whoever reads the whole file gets the error
	return head
}

func (f *File) close() {
	if f.handle != nil {
		f.handle.Close()
	}
}
