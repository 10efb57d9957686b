//go:build unix

package app

import (
	"os"
	"syscall"
)

// foreignOwner returns the owner of a file, if that is another user.
func foreignOwner(path string) (uid int, isForeign bool) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, false
	}
	return int(stat.Uid), int(stat.Uid) != os.Geteuid()
}
