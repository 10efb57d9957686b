package journal

import (
	"errors"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// growBy is the step in which a mapped file grows.
const growBy = 64 << 10

var zeros [growBy]byte

// mappedFile writes to a file through shared memory. The bytes are in the page cache at once, as after a write call,
// so they survive the process. But two such calls for each request would cost a tenth of the proxy's CPU time.
//
// Wherever memory fails, mappedFile uses write calls, which also name the error. It is safe for concurrent use.
type mappedFile struct {
	*os.File

	mu      sync.RWMutex // writers share it, except to grow or close the file
	memory  []byte       // nil: not mapped; may reach beyond the end of the file
	size    int64        // so many bytes are known to be in the file
	faulted atomic.Bool
}

// store writes b at an offset.
func (f *mappedFile) store(b []byte, at int64) error {
	f.mu.RLock()
	if end := at + int64(len(b)); f.memory == nil || end <= f.size {
		defer f.mu.RUnlock()
		if end <= int64(len(f.memory)) && !f.faulted.Load() && f.copy(b, at) {
			return nil
		}
	} else {
		f.mu.RUnlock()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.grow(end)
	}
	_, err := f.WriteAt(b, at)
	return err
}

// grow appends zeros if the file is shorter than end. Unlike a hole, they reserve room on the disk. After an error,
// the write call that follows decides.
func (f *mappedFile) grow(end int64) {
	info, err := f.Stat()
	if err != nil {
		return
	}
	if f.size = info.Size(); f.size < end && f.size < int64(len(f.memory)) {
		n, _ := f.WriteAt(zeros[:min(growBy, int64(len(f.memory))-f.size)], f.size)
		f.size += int64(n)
	}
}

// copy returns false if the kernel answers with SIGBUS: the disk is full or broken, or somebody has cut the file.
func (f *mappedFile) copy(b []byte, at int64) (ok bool) {
	before := debug.SetPanicOnFault(true)
	defer func() {
		if debug.SetPanicOnFault(before); !ok && recover() != nil {
			f.faulted.Store(true)
		}
	}()
	copy(f.memory[at:], b)
	return true
}

// Close unmaps and closes the file. Later writes fail.
func (f *mappedFile) Close() (err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.memory != nil {
		f.memory, err = nil, unmap(f.memory)
	}
	return errors.Join(err, f.File.Close())
}
