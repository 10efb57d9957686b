//go:build linux || darwin

package sink

import (
	"io/fs"
	"syscall"
)

// measureSharedDisk returns the file system of a directory, if a file is on it too.
func measureSharedDisk(dir string, file fs.FileInfo) (space diskSpace, ok bool) {
	var dirStat syscall.Stat_t
	var disk syscall.Statfs_t
	fileStat, ok := file.Sys().(*syscall.Stat_t)
	if !ok || syscall.Stat(dir, &dirStat) != nil || dirStat.Dev != fileStat.Dev || syscall.Statfs(dir, &disk) != nil {
		return diskSpace{}, false
	}

	blockSize := int64(disk.Bsize)
	space = diskSpace{total: int64(disk.Blocks) * blockSize, available: int64(disk.Bavail) * blockSize}
	return space, space.total > 0 // some file systems state no size
}
