//go:build !linux && !darwin

package sink

import "io/fs"

// measureSharedDisk knows no disk on this system, so files leave no reserve.
func measureSharedDisk(string, fs.FileInfo) (space diskSpace, ok bool) { return diskSpace{}, false }
