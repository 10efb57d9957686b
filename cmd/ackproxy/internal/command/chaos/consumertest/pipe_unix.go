//go:build unix

package consumertest

import (
	"errors"
	"io"
	"os"
	"syscall"
	"time"
)

// pipePollInterval is the time between two polls of an empty pipe.
const pipePollInterval = 5 * time.Millisecond

// Read implements io.Reader. Only the system call tells that the pipe is empty: a deadline can pass without any.
func (p *watchedPipe) Read(into []byte) (n int, err error) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return 0, err
	}

	tryRead := func(fd uintptr) (done bool) {
		began := time.Now()
		n, err = syscall.Read(int(fd), into)
		if errors.Is(err, syscall.EAGAIN) {
			p.emptyAt = began
			return false
		}
		return true
	}

	for {
		_ = p.file.SetReadDeadline(time.Now().Add(pipePollInterval)) // if the pipe is closed, the read says so
		waitErr := raw.Read(tryRead)
		switch {
		case errors.Is(waitErr, os.ErrDeadlineExceeded):
		case waitErr != nil || err != nil:
			return 0, errors.Join(waitErr, err)
		case n == 0:
			return 0, io.EOF
		default:
			return n, nil
		}
	}
}
