// Package sink has the destinations of an audit log. Trying again and counting losses is left to the caller.
package sink

import (
	"context"
	"io"
	"os"
	"sync"
)

// Sink is a destination for lines. One goroutine uses it, but another may call Close while a write hangs.
type Sink interface {
	// Write takes whole lines. After an error, the next call begins with the bytes that were not written.
	io.Writer
	// Reopen opens the destination again, because it may have been renamed.
	Reopen() error
	// Tail returns up to n bytes from the end of the destination, or nil if it cannot be read back.
	Tail(n int64) []byte
	// Close delivers what the sink has taken, until ctx ends. It may be called more than once.
	Close(ctx context.Context) error
}

// writeOnly has the methods for a destination that cannot be renamed or read back.
type writeOnly struct{}

func (writeOnly) Reopen() error     { return nil }
func (writeOnly) Tail(int64) []byte { return nil }

type stream struct {
	io.Writer
	writeOnly
	release func()
}

func (s stream) Close(context.Context) error {
	s.release()
	return nil
}

// Writer returns a sink that writes to w, and never closes it.
func Writer(w io.Writer) Sink { return stream{Writer: w, release: func() {}} }

// Stdout returns the sink for standard output. If through is not nil, the lines go there instead.
func Stdout(through io.Writer) (Sink, error) {
	release, err := claim(os.Stdout)
	if err != nil {
		return nil, err
	}
	if through == nil {
		through = os.Stdout
	}
	return stream{Writer: through, release: sync.OnceFunc(release)}, nil
}

// File returns a sink that appends to a file. rotation may be nil.
func File(path string, rotation *Rotation) (Sink, error) {
	f, err := openFile(path)
	if err != nil {
		return nil, err
	}
	if rotation != nil {
		return rotate(f, *rotation)
	}
	return f, nil
}
