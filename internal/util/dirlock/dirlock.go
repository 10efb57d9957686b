// Package dirlock gives a directory to one process at a time. The audit's journal and the spool of dead letters use it.
package dirlock

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gofrs/flock"
)

// File is the name of the lock in its directory.
const File = "lock"

// ErrLocked means that another process has the directory.
var ErrLocked = errors.New("another process uses the directory")

// Lock is held until Close, or until the process ends.
type Lock struct {
	flock *flock.Flock
	info  fs.FileInfo
}

// Acquire creates a directory for this user alone if necessary, and locks it without waiting. access is os.O_RDWR, or
// os.O_RDONLY to get the lock on a read-only disk too.
func Acquire(dir string, access int) (*Lock, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}

	lock := flock.New(filepath.Join(dir, File), flock.SetFlag(os.O_CREATE|access), flock.SetPermissions(0o600))
	locked, err := lock.TryLock()
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, ErrLocked
	}

	info, err := lock.Stat()
	if err != nil {
		return nil, errors.Join(err, lock.Unlock())
	}
	return &Lock{flock: lock, info: info}, nil
}

// InPlace reports whether the lock is still in its directory. If somebody has removed it, another process can take the
// directory.
func (l *Lock) InPlace() bool { return LeadsTo(l.flock.Path(), l.info) }

// Close unlocks the directory.
func (l *Lock) Close() error { return l.flock.Unlock() }

// LeadsTo reports whether the next process would find a file under a path.
func LeadsTo(path string, file fs.FileInfo) bool {
	found, err := os.Stat(path)
	return err == nil && os.SameFile(found, file)
}
