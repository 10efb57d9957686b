//go:build !linux

package journal

import "os"

// mapShared maps nothing, because not every system keeps mapped memory and write calls coherent.
func mapShared(*os.File, int64) []byte { return nil }

func unmapMemory([]byte) error { return nil }
