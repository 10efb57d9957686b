package prefetch

import (
	"os"
	"runtime/debug"
	"syscall"
	"testing"
)

// The journal prefetches from a mapped file that may be gone by then.
func TestMemoryThatCannotBeReadIsHarmless(t *testing.T) {
	memory, err := syscall.Mmap(-1, 0, 2*os.Getpagesize(), syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if fault := recover(); fault != nil {
			t.Error(fault)
		}
	}()
	for _, size := range []int{0, 1, 63, 64, 65, len(memory) - 1} {
		Slice(memory[1:][:size])
	}
	Value[int](nil)
	gone := AddressOf(&memory[0])
	if err := syscall.Munmap(memory); err != nil {
		t.Fatal(err)
	}
	gone.Prefetch()
}
