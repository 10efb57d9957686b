//go:build unix

package spool

import (
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// TestHangingDisk: creating a queue may wait for the disk, but other callers do not wait. The hanging disk is simulated
// with a FIFO in place of the position file: opening it waits for a writer.
func TestHangingDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir, Options{})
	other := queue(t, s, "@other")
	appendAll(t, other, "a")

	slow := queueDir(dir, "@slow")
	if err := os.Mkdir(slow, dirMode); err != nil {
		t.Fatal(err)
	}

	pipe := filepath.Join(slow, positionFile)
	if err := syscall.Mkfifo(pipe, fileMode); err != nil {
		t.Fatal(err)
	}

	made := make(chan error, 1)
	go func() { _, err := s.Queue("@slow"); made <- err }()

	// until the queue is being created, which ends only after somebody has written to the FIFO
	for s.layoutMu.TryLock() {
		s.layoutMu.Unlock()
		runtime.Gosched()
	}

	looked := make(chan bool, 1)
	go func() {
		again, err := s.Queue("@other")
		bytes, _ := s.Size()
		looked <- again == other && err == nil && s.Waiting("@other") && !s.Waiting("@slow") && bytes > 0
	}()

	select {
	case ok := <-looked:
		if !ok {
			t.Error("the other queue is not as it was")
		}
	case <-time.After(time.Minute):
		t.Error("access to another queue blocks while a queue is being created")
	}

	for done := false; !done; runtime.Gosched() { // repeated, because the queue may not have opened the FIFO yet
		w, err := os.OpenFile(pipe, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		w.Close()
		select {
		case <-made:
			done = true
		default:
		}
	}

	if err := os.Remove(pipe); err != nil { // Close reads the position, too
		t.Fatal(err)
	}
}
