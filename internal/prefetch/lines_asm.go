//go:build amd64 || arm64

package prefetch

// lines prefetches each cache line of size bytes from p on. size must not be 0.
func lines(p Address, size uintptr)
