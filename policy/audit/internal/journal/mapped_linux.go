package journal

import (
	"os"

	"golang.org/x/sys/unix"
)

// mapShared maps the first n bytes of a file, which may be shorter. It returns nil if that is not possible, and for
// other than the common local file systems: a page fault that waits for a network would stop the garbage collector, and
// with it all connections.
func mapShared(f *os.File, n int64) []byte {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &fs) != nil {
		return nil
	}
	switch uint32(fs.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		memory, _ := unix.Mmap(int(f.Fd()), 0, int(n), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return memory
	}
	return nil
}

func unmapMemory(memory []byte) error { return unix.Munmap(memory) }
