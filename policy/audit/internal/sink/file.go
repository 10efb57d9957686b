package sink

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
)

// file is the destination of a File sink. The writing goroutine opens it again when needed. Another goroutine may close
// it while a write hangs.
type file struct {
	path string

	mu      sync.Mutex
	f       *os.File
	release func() // releases the claim on the file
	closed  bool
}

// openFile opens the file, or creates it. If the path is a pipe without a reader, it returns an error instead of
// waiting.
func openFile(path string) (*file, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o640)
	if errors.Is(err, syscall.ENXIO) {
		err = fmt.Errorf("%w: this pipe has no reader (start the reader first)", err)
	}
	if err != nil {
		return nil, err
	}
	release, err := claim(f)
	if err != nil {
		f.Close()
		return nil, err
	}
	return &file{path: path, f: f, release: release}, nil
}

// Write implements io.Writer.
func (s *file) Write(p []byte) (int, error) { return s.current().Write(p) }

func (s *file) current() *os.File {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.f
}

// Close implements Sink.
func (s *file) Close(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.release()
	return s.f.Close()
}

// Reopen opens the path again, because the old file may have been renamed. If that fails, the old file stays in use.
func (s *file) Reopen() error {
	if s.named() {
		return nil
	}
	next, err := openFile(s.path)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return next.Close(context.Background())
	}
	s.release()
	old := s.f
	s.f, s.release = next.f, next.release
	return old.Close()
}

// named reports whether the path still leads to the open file.
func (s *file) named() bool {
	now, err1 := os.Stat(s.path)
	open, err2 := s.current().Stat()
	return err1 == nil && err2 == nil && os.SameFile(now, open)
}

// Tail implements Sink.
func (s *file) Tail(n int64) []byte {
	info, err := s.current().Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.OpenFile(s.path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // s.f is open for writing only
	if err != nil {
		return nil
	}
	defer f.Close()
	end := make([]byte, min(info.Size(), n))
	if read, _ := f.ReadAt(end, info.Size()-int64(len(end))); read < len(end) { // the file was truncated in the meantime
		return nil
	}
	return end
}
