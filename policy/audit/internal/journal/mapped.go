package journal

import (
	"errors"
	"runtime/debug"
)

// mappedFile writes to a file through shared memory. The bytes are in the page cache at once, as after a write call,
// so they survive the process. But such calls for each request would cost a tenth of the proxy's CPU time.
//
// Wherever memory fails, mappedFile uses write calls, which also name the error.
type mappedFile struct {
	*file
	memory  []byte // nil: not mapped; may reach beyond the end of the file
	faulted bool
}

// writeMappedOrDirect writes b at an offset within the file.
func (f *mappedFile) writeMappedOrDirect(b []byte, offset int64) error {
	if f.tryWriteMapping(offset+int64(len(b)), func(memory []byte) { copy(memory[offset:], b) }) {
		return nil
	}
	_, err := f.WriteAt(b, offset)
	return err
}

// tryWriteMapping lets write change the first size bytes of the file in memory. It returns false if they are not
// mapped, or if the kernel raises SIGBUS: the disk is full or broken, or somebody has cut the file.
func (f *mappedFile) tryWriteMapping(size int64, write func(memory []byte)) (ok bool) {
	if size > int64(len(f.memory)) || f.faulted {
		return false
	}

	before := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(before)
		if !ok && recover() != nil {
			f.faulted = true
		}
	}()

	write(f.memory)
	return true
}

var zeros [growBy]byte

// writeZeros writes zeros from one offset up to another. Unlike a hole, they reserve room on the disk.
func (f *mappedFile) writeZeros(from, to int64) error {
	for offset := from; offset < to; offset += growBy {
		if _, err := f.WriteAt(zeros[:min(growBy, to-offset)], offset); err != nil {
			return err
		}
	}
	return nil
}

func (f *mappedFile) unmap() error {
	memory := f.memory
	f.memory = nil
	if memory == nil {
		return nil
	}
	return unmapMemory(memory)
}

// Close unmaps and closes the file.
func (f *mappedFile) Close() error { return errors.Join(f.unmap(), f.file.Close()) }
