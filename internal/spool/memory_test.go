package spool

import (
	"context"
	"errors"
	"hash"
	"io"
	"testing"
)

// stuck is an entry whose write to the file blocks until it is released, as with a hanging disk.
type stuck struct {
	Bytes
	written chan struct{} // receives a value when the entry is about to be written to the file
	letGo   chan struct{}
}

func (s *stuck) WriteTo(w io.Writer) (int64, error) {
	if _, sum := w.(hash.Hash); !sum {
		s.written <- struct{}{}
		<-s.letGo
	}
	return s.Bytes.WriteTo(w)
}

// TestDiskHangs: Write does not wait longer than its context, and reports later when the entries are no longer needed.
func TestDiskHangs(t *testing.T) {
	t.Parallel()
	s := open(t, t.TempDir(), Options{})
	q := queue(t, s, "q")
	e := &stuck{Bytes("late"), make(chan struct{}), make(chan struct{})}
	ctx, cancel := context.WithCancel(t.Context())
	ended, done := make(chan error), make(chan struct{})
	go func() { ended <- q.Write(ctx, []io.WriterTo{e}, func() { close(done) }) }()
	<-e.written
	cancel()

	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled write on a hanging disk: got %v, want context.Canceled", err)
	}

	select {
	case <-done:
		t.Error("the written callback ran while the entry is still in use")
	default:
	}

	close(e.letGo)
	<-done
	appendAll(t, q, "next")
	texts, _ := next(t, q, 1000)
	want(t, texts, "late", "next")
}

// TestLargest: the queue knows how much memory is needed to read its entries.
func TestLargest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := open(t, dir, Options{})
	q := queue(t, s, "q")
	is := func(least int64) {
		t.Helper()
		if n := q.Largest(); n < least || n > least+entryHead {
			t.Errorf("the largest has %d bytes, want %d", n, least)
		}
	}

	is(0)
	appendAll(t, q, string(make([]byte, 5000)), "x", "y")
	is(5000)

	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	s = open(t, dir, Options{})
	q = queue(t, s, "q")
	is(5000)

	_, entries := next(t, q, 10_000)
	if err := q.Done(entries); err != nil {
		t.Fatal(err)
	}

	appendAll(t, q, string(make([]byte, 200)))
	is(200)
}
