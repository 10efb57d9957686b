package tail

import (
	"context"
	"io"
	"os"
	"time"
)

const (
	// lookEvery is the interval for checking a file for new lines.
	lookEvery = 100 * time.Millisecond
	// pastBytes limits how much of an existing file is read, in bytes.
	pastBytes = 4 << 20
)

// followed reads a file and waits for more, across log rotation: when a new file gets the name, it is read next. It
// implements io.Reader. Reading ends when ctx is cancelled.
type followed struct {
	ctx  context.Context
	path string
	file *os.File
	next *os.File // the file that has replaced it
}

// openFollowed opens the current file. The caller must close it.
func openFollowed(ctx context.Context, path string) (*followed, error) {
	f, err := os.Open(path)
	return &followed{ctx: ctx, path: path, file: f}, err
}

// back seeks back from the end of the file, and returns the distance.
func (f *followed) back() int64 {
	end, err := f.file.Seek(0, io.SeekEnd)
	if err != nil { // a pipe cannot seek
		return 0
	}
	start := max(0, end-pastBytes)
	f.file.Seek(start, io.SeekStart)
	return end - start
}

// Read waits for more data.
func (f *followed) Read(p []byte) (int, error) {
	for {
		n, err := f.file.Read(p)
		if n > 0 || err != nil && err != io.EOF {
			return n, err
		}
		if f.next != nil { // now everything is read that was written to the old file before the change
			f.file.Close()
			f.file, f.next = f.next, nil
			continue
		}
		if f.moved() {
			continue
		}
		select {
		case <-f.ctx.Done():
			return 0, io.EOF
		case <-time.After(lookEvery):
		}
	}
}

// moved reports whether there is more to read: the file was truncated, or a new file with content has its name.
func (f *followed) moved() bool {
	named, err := os.Stat(f.path)
	if err != nil {
		return false // the file was moved, and there is no new one yet
	}
	open, err := f.file.Stat()
	if err != nil {
		return false
	}
	if os.SameFile(named, open) {
		at, err := f.file.Seek(0, io.SeekCurrent)
		if err != nil || at <= open.Size() {
			return false
		}
		_, err = f.file.Seek(0, io.SeekStart)
		return err == nil
	}
	if named.Size() > 0 {
		f.next, err = os.Open(f.path)
	}
	return f.next != nil && err == nil
}

// Close closes the open files.
func (f *followed) Close() error {
	if f.next != nil {
		f.next.Close()
	}
	return f.file.Close()
}
