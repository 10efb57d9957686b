package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// sockets is the directory for the sockets of one plugin. It stays locked until the host ends, even if the host is
// killed.
type sockets struct {
	dir  string
	lock *os.File
}

// socketsAge is the minimum age of a directory before its lock counts, because a new directory exists for a moment
// without its lock.
const socketsAge = time.Minute

var socketsName = regexp.MustCompile(`^ackproxy-\d+$`)

// newSockets creates a directory below dir. It also removes directories of hosts that were killed.
func newSockets(dir string) (*sockets, error) {
	sweep(dir, time.Now().Add(-socketsAge))
	made, err := os.MkdirTemp(dir, "ackproxy-")
	if err != nil {
		return nil, err
	}
	lock, err := lockDir(made)
	if err != nil {
		return nil, errors.Join(err, os.Remove(made))
	}
	return &sockets{dir: made, lock: lock}, nil
}

// renew returns s, or a new directory if s is gone, as after a cleanup of /tmp. It never creates the old name again,
// because another user may have taken it.
func (s *sockets) renew() (*sockets, error) {
	locked, err := s.lock.Stat()
	if err != nil {
		return nil, err
	}
	named, err := os.Lstat(s.dir)
	if err == nil && os.SameFile(locked, named) {
		return s, nil
	}
	fresh, err := newSockets(filepath.Dir(s.dir))
	if err != nil {
		return nil, err
	}
	s.lock.Close()
	return fresh, nil
}

// remove may be called twice.
func (s *sockets) remove() error {
	err := os.RemoveAll(s.dir)
	if closed := s.lock.Close(); !errors.Is(closed, os.ErrClosed) {
		err = errors.Join(err, closed)
	}
	return err
}

// sweep removes old directories of sockets whose host is gone. It leaves directories that have other files, or that it
// cannot remove.
func sweep(dir string, before time.Time) {
	all, _ := os.ReadDir(dir)
	for _, d := range all {
		info, err := d.Info()
		isSocketDir := d.IsDir() && socketsName.MatchString(d.Name())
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
