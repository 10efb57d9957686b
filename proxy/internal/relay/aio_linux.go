package relay

import (
	"os"
	"syscall"
	"unsafe"
)

// aio writes to many sockets with one system call, io_submit. On a socket that does not block, such a write is over
// when the call returns. Unlike io_uring, the usual seccomp profiles of containers allow it. The zero value is ready.
type aio struct {
	context uintptr // 0: not set up
	refused bool    // by the kernel, a seccomp profile, or the limit fs.aio-max-nr

	blocks [maxEvents]controlBlock
	list   [maxEvents]*controlBlock
	events [maxEvents]completion
}

// controlBlock is struct iocb.
type controlBlock struct {
	data       uint64
	_          uint64
	operation  uint16
	_          uint16
	fd         uint32
	address, n uint64
	_          [3]uint64
}

// completion is struct io_event.
type completion struct {
	data, _   uint64
	result, _ int64
}

// submitWrites tries each send once, as trySend does, and records the results. It returns how many it has tried, from
// the first on. The caller must try the others in another way. However the kernel refuses, each send gets the result of
// its socket.
func (a *aio) submitWrites(sends []batchedSend) (tried int) {
	if !a.ensureContext() {
		return 0
	}

	const pwrite = 1 // IOCB_CMD_PWRITE
	sends = sends[:min(len(sends), maxEvents)]
	for i := range sends {
		s := &sends[i]
		a.blocks[i] = controlBlock{
			data:      uint64(i),
			operation: pwrite,
			fd:        uint32(s.fd),
			address:   uint64(uintptr(unsafe.Pointer(&s.bytes[0]))),
			n:         uint64(len(s.bytes)),
		}
		a.list[i] = &a.blocks[i]
	}

	n, _, errno := syscall.RawSyscall(syscall.SYS_IO_SUBMIT, a.context, uintptr(len(sends)),
		uintptr(unsafe.Pointer(&a.list)))
	if errno != 0 {
		a.refused = errno != syscall.EAGAIN && errno != syscall.EINTR
		return 0
	}

	a.collectResults(sends[:n])
	return int(n)
}

// collectResults takes the results of the sends that were submitted.
func (a *aio) collectResults(sends []batchedSend) {
	for left := uintptr(len(sends)); left > 0; {
		n, _, errno := syscall.RawSyscall6(syscall.SYS_IO_GETEVENTS, a.context, left, left,
			uintptr(unsafe.Pointer(&a.events)), 0, 0)
		if errno == syscall.EINTR {
			continue
		}

		if errno != 0 { // nobody knows what was sent, so these connections cannot go on
			a.refused = true
			for i := range sends {
				sends[i].err = os.NewSyscallError("io_getevents", errno)
			}
			return
		}

		for _, done := range a.events[:n] {
			a.applyResult(&sends[done.data], done.result)
		}
		left -= n
	}
}

// applyResult gives a send its result, which is a number of bytes or a negative errno.
func (a *aio) applyResult(s *batchedSend, result int64) {
	if result >= 0 {
		s.sent = int(result)
		return
	}

	switch errno := syscall.Errno(-result); errno {
	case syscall.EAGAIN, syscall.EINTR:
	case syscall.EPIPE, syscall.ECONNRESET, syscall.ETIMEDOUT:
		s.err = os.NewSyscallError("write", errno)
	default: // gVisor accepts the call, and fails each write with ESPIPE
		s.sent, s.err = trySend(s.fd, s.bytes)
		a.refused = a.refused || s.err == nil
	}
}

// ensureContext sets the context up if necessary, and makes sure that its results can be read.
func (a *aio) ensureContext() (isUsable bool) {
	if a.context != 0 || a.refused {
		return !a.refused
	}
	_, _, errno := syscall.Syscall(syscall.SYS_IO_SETUP, maxEvents, uintptr(unsafe.Pointer(&a.context)), 0)
	if errno == 0 {
		_, _, errno = syscall.Syscall6(syscall.SYS_IO_GETEVENTS, a.context, 0, 1, uintptr(unsafe.Pointer(&a.events)),
			uintptr(unsafe.Pointer(&syscall.Timespec{})), 0)
	}
	a.refused = errno != 0
	return !a.refused
}

// close frees the context. That takes the kernel some milliseconds.
func (a *aio) close() {
	if a.context != 0 {
		syscall.Syscall(syscall.SYS_IO_DESTROY, a.context, 0, 0)
		a.context = 0
	}
}
