//go:build unix

package sink

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

func tryLockShared(f *os.File) bool    { return tryLock(f, unix.LOCK_SH) }
func tryLockExclusive(f *os.File) bool { return tryLock(f, unix.LOCK_EX) }

// tryLock returns false if another's lock is in the way. On a file system without locks, it returns true.
func tryLock(f *os.File, how int) bool {
	return !errors.Is(unix.Flock(int(f.Fd()), how|unix.LOCK_NB), unix.EWOULDBLOCK)
}

// removeOpenFile removes a file while its lock is held.
func removeOpenFile(f *os.File) error { return os.Remove(f.Name()) }

// isUnlinked reports whether an open file has no name any more.
func isUnlinked(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 0
}

// copyModeAndOwner gives a new file the permissions and the owner of another, as far as this process may.
func copyModeAndOwner(f *os.File, from fs.FileInfo) {
	_ = f.Chmod(from.Mode().Perm())
	if stat, ok := from.Sys().(*syscall.Stat_t); ok && f.Chown(int(stat.Uid), int(stat.Gid)) != nil {
		_ = f.Chown(-1, int(stat.Gid))
	}
}

func checkWriteAccess(path string) error { return unix.Access(path, unix.W_OK) }

// reasonNotRenamable returns what keeps this process from renaming a file, or "". It knows nothing about a file that
// does not exist yet.
func reasonNotRenamable(path string) string {
	var file, dir unix.Stat_t
	parent := filepath.Dir(path)
	if unix.Stat(path, &file) != nil || unix.Stat(parent, &dir) != nil {
		return ""
	}

	user := uint32(os.Geteuid())
	isRootOrOwner := user == 0 || user == file.Uid || user == dir.Uid
	switch {
	case checkWriteAccess(parent) != nil:
		return "this user may not write its directory"
	case dir.Mode&unix.S_ISVTX != 0 && !isRootOrOwner:
		return "it belongs to another user, in a sticky directory"
	}
	return reasonRootCannotRename(path)
}
