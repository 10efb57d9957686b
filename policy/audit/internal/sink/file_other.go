//go:build !unix

package sink

import (
	"io/fs"
	"os"
)

// Windows neither renames nor removes a file that a process has open, so it needs no locks.

func tryLockShared(*os.File) bool            { return true }
func tryLockExclusive(*os.File) bool         { return true }
func isUnlinked(fs.FileInfo) bool            { return false }
func checkWriteAccess(string) error          { return nil }
func copyModeAndOwner(*os.File, fs.FileInfo) {}
func reasonNotRenamable(string) string       { return "" }

func removeOpenFile(f *os.File) error {
	if err := f.Close(); err != nil {
		return err
	}
	return os.Remove(f.Name())
}
