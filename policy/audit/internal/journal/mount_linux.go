package journal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// mountFingerprint returns a text that changes when the machine starts again, or when the ext4 or XFS file system of a
// path is mounted again. It stays the same in a new container, unlike the ids of mounts. It is empty if nothing is
// known.
func mountFingerprint(path string) string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // without it, there may still be a file system
	mount := strings.TrimSpace(string(boot))
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil {
		return mount
	}

	device, err := os.Readlink(
		fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(stat.Dev)), unix.Minor(uint64(stat.Dev))))
	if err != nil {
		return mount
	}

	for _, kind := range []string{"ext4", "xfs"} {
		// each mount creates it anew
		if unix.Stat(filepath.Join("/sys/fs", kind, filepath.Base(device)), &stat) == nil {
			return fmt.Sprint(mount, "/", stat.Ino)
		}
	}
	return mount
}
