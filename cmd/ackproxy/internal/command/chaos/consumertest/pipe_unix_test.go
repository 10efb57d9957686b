//go:build unix

package consumertest

import (
	"errors"
	"os"
	"testing"
	"time"
)

// A busy machine can hold up the reader. That is no sign of a buffer in the consumer.
func TestPipeKnowsWhenItWasEmpty(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	defer r.Close()
	pipe, into := &watchedPipe{file: r}, make([]byte, 1)

	_, err = w.WriteString("a")
	_, readErr := pipe.Read(into)
	if err = errors.Join(err, readErr); err != nil || !pipe.emptyAt.IsZero() {
		t.Fatalf("%v, and empty at %v; want a pipe that was never seen empty", err, pipe.emptyAt)
	}

	// The writer waits longer each time, until the reader has been first.
	for wait := time.Millisecond; pipe.emptyAt.IsZero(); wait *= 2 {
		if wait > 10*time.Second {
			t.Fatal("the pipe was never seen empty, want that while the reader waits")
		}
		time.AfterFunc(wait, func() { _, _ = w.WriteString("b") })
		if _, err := pipe.Read(into); err != nil {
			t.Fatal(err)
		}
	}
}
