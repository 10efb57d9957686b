//go:build amd64 || arm64

package prefetch

import "unsafe"

// lines prefetches each cache line of size bytes from p on. size must not be 0.
//
//go:noescape
func lines(p unsafe.Pointer, size uintptr)
