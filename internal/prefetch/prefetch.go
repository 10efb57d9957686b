// Package prefetch asks the processor to load memory into its cache, and does not wait for that. The state of a
// connection has left the cache by its next request, and each load from memory takes as long as decoding a request.
// Loads that begin early overlap with each other, and with other work.
//
// A prefetch is not an access: it cannot fault, and it needs no lock.
package prefetch

import "unsafe"

// Value prefetches what p points to. p may be nil.
func Value[T any](p *T) {
	if p != nil {
		lines(unsafe.Pointer(p), unsafe.Sizeof(*p))
	}
}

// Start prefetches the first bytes of what p points to. size must not be 0.
func Start[T any](p *T, size uintptr) { lines(unsafe.Pointer(p), size) }

// Slice prefetches the elements of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		lines(unsafe.Pointer(&s[0]), uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}
