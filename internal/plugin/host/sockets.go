package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// lockedSocketDir is the directory for the sockets of one plugin. It stays locked until the host ends, even if the host
// is killed.
type lockedSocketDir struct {
	dir  string
	lock *os.File
}

// minStaleSocketDirAge is the minimum age of a directory before its lock counts, because a new directory exists for a
// moment without its lock.
const minStaleSocketDirAge = time.Minute

var socketDirPattern = regexp.MustCompile(`^ackproxy-\d+$`)

// newLockedSocketDir creates a directory below dir. It also removes directories of hosts that were killed.
func newLockedSocketDir(dir string) (*lockedSocketDir, error) {
	removeStaleSocketDirs(dir, time.Now().Add(-minStaleSocketDirAge))
	made, err := os.MkdirTemp(dir, "ackproxy-")
	if err != nil {
		return nil, err
	}
	lock, err := lockDir(made)
	if err != nil {
		return nil, errors.Join(err, os.Remove(made))
	}
	return &lockedSocketDir{dir: made, lock: lock}, nil
}

// recreateIfRemoved returns s, or a new directory if s is gone, as after a cleanup of /tmp. It never creates the old
// name again, because another user may have taken it.
func (s *lockedSocketDir) recreateIfRemoved() (*lockedSocketDir, error) {
	locked, err := s.lock.Stat()
	if err != nil {
		return nil, err
	}

	named, err := os.Lstat(s.dir)
	if err == nil && os.SameFile(locked, named) {
		return s, nil
	}

	fresh, err := newLockedSocketDir(filepath.Dir(s.dir))
	if err != nil {
		return nil, err
	}

	s.lock.Close()
	return fresh, nil
}

// remove may be called twice.
func (s *lockedSocketDir) remove() error {
	err := os.RemoveAll(s.dir)
	if closed := s.lock.Close(); !errors.Is(closed, os.ErrClosed) {
		err = errors.Join(err, closed)
	}
	return err
}

// removeStaleSocketDirs removes old directories of sockets whose host is gone. It leaves directories that have other
// files, or that it cannot remove.
func removeStaleSocketDirs(dir string, before time.Time) {
	all, _ := os.ReadDir(dir)
	for _, d := range all {
		info, err := d.Info()
		isSocketDir := d.IsDir() && socketDirPattern.MatchString(d.Name())
		if err != nil || !isSocketDir || info.ModTime().After(before) {
			continue
		}
		path := filepath.Join(dir, d.Name())
		if lock, err := lockDir(path); err == nil {
			removeSockets(path)
			_ = lock.Close()
		}
	}
}

// removeSockets removes the sockets and then the empty directories.
func removeSockets(dir string) {
	var folders []string
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			folders = append(folders, path)
		case d.Type() == fs.ModeSocket:
			_ = os.Remove(path)
		}
		return nil
	})

	for i := len(folders) - 1; i >= 0; i-- {
		_ = os.Remove(folders[i])
	}
}
