//go:build !unix

package sink

import (
	"io/fs"
	"os"
)

// Windows neither renames nor removes a file that a process has open, so it needs no locks.

func lockShared(*os.File) bool      { return true }
func lockExclusive(*os.File) bool   { return true }
func unlinked(fs.FileInfo) bool     { return false }
func mayWrite(string) error         { return nil }
func inherit(*os.File, fs.FileInfo) {}
func whyNotRenamable(string) string { return "" }

func removeOpen(f *os.File) error {
	if err := f.Close(); err != nil {
		return err
	}
	return os.Remove(f.Name())
}
