package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/ackproxy/ackproxy/internal/util/dirlock"
)

const (
	version  = "1"
	dirMode  = 0o700
	fileMode = 0o600
	// maxProcesses limits the processes that share a state directory.
	maxProcesses = 64
)

// ErrFull means that there is no room.
var ErrFull = errors.New("the journal is full")

// versionNumber distinguishes the version of another release from what a power cut leaves of a file.
var versionNumber = regexp.MustCompile(`^v?[0-9][!-~]*$`)

// VersionError means that a newer release has written a journal.
type VersionError struct{ Path, Version string }

// Error implements error.
func (e *VersionError) Error() string {
	return fmt.Sprintf("%s has version %.20q and is left untouched: this release reads version %s (run the newer release, or move the directory away)",
		e.Path, e.Version, version)
}

// Dir is the directory of a journal. It is safe for concurrent use.
type Dir struct {
	Owner Owner // set it before Open

	base   string
	report func(error)

	mu      sync.Mutex
	path    string        // base, or base with a number
	lock    *dirlock.Lock // nil: the directory is not in use yet
	adopted bool          // the directory was used by a proxy with other sinks
	resumed bool          // its last user is known to have had the same sinks
}

// NewDir returns a directory that is not open yet. report gets what the journal has noticed and repaired.
func NewDir(path string, report func(error)) *Dir {
	return &Dir{base: path, path: path, report: report}
}

// Open opens or creates the directory. If another process uses it, Open takes path.1, path.2 and so on, because proxies
// that are started in one directory share the default state directory.
func (d *Dir) Open() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lockBestMatchingDir(false) {
		return nil
	}
	return d.lockFirstFreeDir(func(path string) bool {
		// lockAndSwitchTo then reports why lockBestMatchingDir has failed
		return !hasUnfinishedWork(path) || readOwner(path).mayBeSameProxy(d.Owner)
	})
}

// OpenUnfinished opens a free directory with work that a process with our sinks has left, and reports whether there was
// one. That work would otherwise wait until as many processes run again.
func (d *Dir) OpenUnfinished() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lockBestMatchingDir(true)
}

func (d *Dir) candidatePath(i int) string {
	if i == 0 {
		return d.base
	}
	return d.base + "." + strconv.Itoa(i)
}

// hasUnfinishedWork reports whether a journal has a backlog, or may have records without lines.
func hasUnfinishedWork(path string) bool {
	entries, _ := os.ReadDir(path) // lockAndSwitchTo reports errors
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		info, err := e.Info()
		hasLegacyIntents := e.Name() == legacyName && err == nil && info.Size() > 0
		return e.IsDir() || e.Name() == recordsName || hasLegacyIntents
	})
}

// ensureLocked makes sure that this process holds the lock of a directory that exists. If the lock was removed, another
// process may have the directory by now, and this process moves on to the next.
func (d *Dir) ensureLocked() error {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.lock != nil {
		if d.lock.InPlace() {
			return nil
		}
		err := d.lockAndSwitchTo(d.path)
		if !errors.Is(err, dirlock.ErrLocked) {
			return err
		}
	}

	// our files would replace that work
	return d.lockFirstFreeDir(func(path string) bool { return !hasUnfinishedWork(path) })
}

// lockFirstFreeDir takes the first suitable directory that no process uses. The caller holds d.mu.
func (d *Dir) lockFirstFreeDir(suitable func(path string) bool) error {
	for i := range maxProcesses {
		path := d.candidatePath(i)
		if !suitable(path) {
			continue
		}
		err := d.lockAndSwitchTo(path)
		if !errors.Is(err, dirlock.ErrLocked) {
			return err
		}
	}
	return errors.New("other processes use the journal")
}

// lockAndSwitchTo locks a directory in place of the present one. The caller holds d.mu.
func (d *Dir) lockAndSwitchTo(path string) error {
	versionPath := filepath.Join(path, "version")
	text, err := os.ReadFile(versionPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	found := strings.TrimSpace(string(text))
	if found != version && versionNumber.MatchString(found) {
		return &VersionError{Path: path, Version: found}
	}

	lock, err := dirlock.Acquire(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	if found != version {
		if err := os.WriteFile(versionPath, []byte(version+"\n"), fileMode); err != nil {
			return errors.Join(err, lock.Close())
		}
	}

	if found != version && found != "" {
		d.report(fmt.Errorf("%s was damaged, as after a power cut, and was written again", versionPath))
	}
	if d.lock != nil {
		_ = d.lock.Close() // its file is gone
	}

	former := readOwner(path)
	d.adopted = !former.mayBeSameProxy(d.Owner)
	d.resumed = former.hasSameSinksAndHint(d.Owner) && former.StateDir == d.Owner.StateDir
	d.writeOwnerFile(path)
	d.path = path
	d.lock = lock
	return nil
}

// Repair takes the lock again if somebody has removed it. Otherwise a second process could use the same files.
func (d *Dir) Repair() error {
	if !d.IsOpen() {
		return nil
	}
	return d.ensureLocked()
}

// probeWritable reports whether the disk still takes a write. Mapped memory does not tell that it has turned read-only.
func (d *Dir) probeWritable() (isWritable bool) {
	f, err := os.OpenFile(d.Path("version"), os.O_WRONLY, 0)
	if err != nil {
		return false
	}
	_, err = f.WriteString(version) // in place, so it needs no room
	return errors.Join(err, f.Close()) == nil
}

// Mount returns a text that changes when the directory's file system is mounted again. It is empty if that is not
// known.
func (d *Dir) Mount() string { return mountFingerprint(d.Path("")) }

// IsOpen reports whether the directory is in use.
func (d *Dir) IsOpen() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.lock != nil
}

// Path returns the path of a name in the directory.
func (d *Dir) Path(name string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return filepath.Join(d.path, name)
}

// Close unlocks the directory.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.lock == nil {
		return nil
	}
	return d.lock.Close()
}

// file is an open file of a journal.
type file struct {
	*os.File
	dir  *Dir
	name string // within dir
	info fs.FileInfo
}

// openOrCreateFile opens a file, and creates it and its directories if necessary. flag is added to those for reading
// and writing.
func (d *Dir) openOrCreateFile(name string, flag int) (*file, error) {
	if err := d.ensureLocked(); err != nil {
		return nil, err
	}

	path := d.Path(name)
	if err := os.MkdirAll(filepath.Dir(path), dirMode); err != nil {
		return nil, err
	}

	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|flag, fileMode)
	if err != nil {
		return nil, err
	}

	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &file{File: f, dir: d, name: name, info: info}, nil
}

func (f *file) path() string { return f.dir.Path(f.name) }

// isStillAtPath reports whether the next process would find this file under its name.
func (f *file) isStillAtPath() bool { return dirlock.LeadsTo(f.path(), f.info) }

// isAtPathWithMinSize reports whether the file is in place, and has at least size bytes.
func (f *file) isAtPathWithMinSize(size int64) bool {
	now, err := os.Stat(f.path())
	return err == nil && os.SameFile(now, f.info) && now.Size() >= size
}

// closeAndRemove closes and removes the file. It leaves another file with the same name alone.
func (f *file) closeAndRemove() error {
	isOurs := f.isStillAtPath()
	if err := f.Close(); err != nil || !isOurs {
		return err
	}
	return os.Remove(f.path())
}
