package stream

import (
	"runtime"
	"syscall"
)

// allocateRing puts the ring outside Go's heap. The collector lets the heap grow to twice its live size, so a ring in
// it would cost a sidecar twice its size. No slice of the ring may be used without r.mu.
func (r *recentLines) allocateRing() []byte {
	ring, err := syscall.Mmap(-1, 0, int(r.size), syscall.PROT_READ|syscall.PROT_WRITE,
		syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		return make([]byte, r.size)
	}
	runtime.AddCleanup(r, func(ring []byte) { _ = syscall.Munmap(ring) }, ring) // followers read on after Close
	return ring
}
