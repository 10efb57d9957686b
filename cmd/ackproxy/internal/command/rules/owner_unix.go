//go:build unix

package rules

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner does as much as the user may. The command warns later of a proxy that cannot read the file.
func copyOwner(to *os.File, from fs.FileInfo) {
	stat, ok := from.Sys().(*syscall.Stat_t)
	if ok && to.Chown(int(stat.Uid), int(stat.Gid)) != nil {
		_ = to.Chown(-1, int(stat.Gid))
	}
}
