package sink

import "golang.org/x/sys/unix"

// reasonRootCannotRename returns why not even root could rename a file, or "".
func reasonRootCannotRename(path string) string {
	var stat unix.Statx_t
	switch {
	case unix.Statx(unix.AT_FDCWD, path, 0, 0, &stat) != nil:
	case stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0:
		return "the file itself is a mount point"
	case stat.Attributes&unix.STATX_ATTR_APPEND != 0:
		return "it has the attribute append-only"
	}
	return ""
}
