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
		lines(AddressOf(p), unsafe.Sizeof(*p))
	}
}

// Start prefetches the first bytes of what p points to. size must not be 0.
func Start[T any](p *T, size uintptr) { lines(AddressOf(p), size) }

// Slice prefetches the elements of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		lines(AddressOf(&s[0]), uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}

// Address is a place in memory that may be gone by the time it is prefetched. The zero value is none.
type Address uintptr

// AddressOf returns the address of what p points to.
func AddressOf[T any](p *T) Address { return Address(unsafe.Pointer(p)) }

// Prefetch prefetches the size of a cache line from a on.
func (a Address) Prefetch() {
	if a != 0 {
		lines(a, 64)
	}
}
