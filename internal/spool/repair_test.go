//go:build unix

package spool

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// watched is a store with the queue "q". The entry a is delivered, and b to e wait in three segments.
type watched struct {
	*Store
	q *Queue

	mu      sync.Mutex
	notices []string
	lost    []string // labels, which are the texts of the entries
	count   int      // of lost entries
}

func openWatched(t *testing.T, dir string) *watched {
	w := &watched{}
	w.Store = open(t, dir, Options{
		SegmentBytes: 40,
		Label:        func(e io.WriterTo) any { text, _ := e.(Bytes); return string(text) },
		Notify: func(text string) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.notices = append(w.notices, text)
		},
		Lost: func(l Loss) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.count += l.Entries
			for _, label := range l.Labels {
				w.lost = append(w.lost, label.(string))
			}
		},
	})

	w.q = queue(t, w.Store, "q")
	return w
}

func newWatched(t *testing.T) *watched {
	w := openWatched(t, filepath.Join(t.TempDir(), "state", "spool"))
	appendAll(t, w.q, "a", "b", "c", "d", "e")
	_, entries := next(t, w.q, 1)
	must(t, w.q.Done(entries))
	return w
}

func (w *watched) wantLost(t *testing.T, texts ...string) {
	t.Helper()
	if w.count != len(texts) || !slices.Equal(w.lost, texts) {
		t.Errorf("lost entries: got %d, %q; want %q", w.count, w.lost, texts)
	}
}

func (w *watched) wantNotice(t *testing.T, part string) {
	t.Helper()
	if !strings.Contains(strings.Join(w.notices, "\n"), part) {
		t.Errorf("no notice has %q: %q", part, w.notices)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// afterKill returns what a new process would deliver if the present one were killed now.
func afterKill(t *testing.T, dir string) []string {
	t.Helper()
	copied := t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	s := open(t, copied, Options{})
	defer s.Close()
	return take(t, queue(t, s, "q"))
}

// displacements leave the content of the open files as it is.
var displacements = map[string]func(*testing.T, *watched){
	"state removed": func(t *testing.T, w *watched) { must(t, os.RemoveAll(filepath.Dir(w.dir))) },
	"spool removed": func(t *testing.T, w *watched) { must(t, os.RemoveAll(w.dir)) },
	"spool moved":   func(t *testing.T, w *watched) { must(t, os.Rename(w.dir, filepath.Join(t.TempDir(), "old"))) },
	"queue removed": func(t *testing.T, w *watched) { must(t, os.RemoveAll(w.q.dir)) },
	"lock removed":  func(t *testing.T, w *watched) { must(t, os.Remove(filepath.Join(w.dir, lockFile))) },
	"segments removed": func(t *testing.T, w *watched) {
		for _, path := range segmentsOf(t, w.q) {
			must(t, os.Remove(path))
		}
	},
	"last segment replaced": func(t *testing.T, w *watched) {
		path := w.q.lastSegment().path(w.q.dir)
		must(t, os.Remove(path))
		must(t, os.WriteFile(path, []byte(magic), fileMode))
	},
	"position removed": func(t *testing.T, w *watched) { must(t, os.Remove(filepath.Join(w.q.dir, positionFile))) },
	"position of another spool": func(t *testing.T, w *watched) {
		must(t, os.WriteFile(filepath.Join(w.q.dir, positionFile), position{90, 8}.encode(), fileMode))
	},
	"replaced by a copy": func(t *testing.T, w *watched) {
		copied := filepath.Join(t.TempDir(), "copy")
		must(t, os.CopyFS(copied, os.DirFS(w.dir)))
		must(t, os.RemoveAll(w.dir))
		must(t, os.Rename(copied, w.dir))
	},
}

func TestDisplacedFilesAreWrittenAgain(t *testing.T) {
	t.Parallel()
	for name, displace := range displacements {
		for _, by := range []string{"Repair", "Write", "Close"} {
			t.Run(name+"/"+by, func(t *testing.T) {
				w := newWatched(t)
				displace(t, w)
				waiting := []string{"b", "c", "d", "e"}
				switch by {
				case "Repair":
					must(t, w.Repair())
				case "Write":
					appendAll(t, w.q, "f")
					waiting = append(waiting, "f")
				case "Close":
					must(t, w.Close())
				}

				want(t, afterKill(t, w.dir), waiting...)
				w.wantNotice(t, "removed or replaced")
				w.wantLost(t)

				if by == "Close" {
					return
				}
				if _, err := Open(w.dir, Options{}); !errors.Is(err, ErrLocked) {
					t.Errorf("second Open: got %v, want ErrLocked", err)
				}

				want(t, take(t, w.q), waiting...)
				want(t, afterKill(t, w.dir))
				if n, _ := w.Size(); n != 0 || w.labelCount.Load() != 0 {
					t.Errorf("after delivery: got %d bytes and %d labels, want none", n, w.labelCount.Load())
				}
			})
		}
	}
}

func TestRepairLeavesAnIntactSpoolAlone(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	must(t, w.Repair())
	appendAll(t, w.q, "f")
	want(t, take(t, w.q), "b", "c", "d", "e", "f")
	must(t, w.Repair())
	must(t, w.Close())
	must(t, openWatched(t, w.dir).Repair())
	want(t, w.notices)
}

func TestNewQueueInRemovedDirectory(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	must(t, os.RemoveAll(w.dir))
	appendAll(t, queue(t, w.Store, "new"), "x")
	var found []string
	must(t, Read(w.dir, func(_ string, e Entry) error { found = append(found, string(e.Data)); return nil }))
	want(t, found, "x", "b", "c", "d", "e")
}

// The directory goes after the write has checked it.
func TestRemovedDuringWrite(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	e := &stuck{Bytes("f"), make(chan struct{}, 2), make(chan struct{})}
	ended := make(chan error)
	go func() { ended <- w.q.Write(t.Context(), []io.WriterTo{e}, func() {}) }()
	<-e.written
	must(t, os.RemoveAll(w.dir))
	close(e.letGo)
	must(t, <-ended)
	want(t, afterKill(t, w.dir), "b", "c", "d", "e", "f")
}

// block puts a file in the place of the spool's directory.
func (w *watched) block(t *testing.T) {
	must(t, os.RemoveAll(w.dir))
	must(t, os.WriteFile(w.dir, nil, fileMode))
}

func TestDirectoryCannotBeCreated(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	w.block(t)
	if err := w.q.Append(t.Context(), []byte("refused")); !errors.Is(err, ErrDisplaced) || w.Problem() == nil {
		t.Fatalf("got write error %v and Problem %v, want ErrDisplaced and a problem", err, w.Problem())
	}
	texts, entries := next(t, w.q, 2)
	want(t, texts, "b", "c")
	must(t, w.q.Done(entries))

	must(t, os.Remove(w.dir))
	must(t, w.Repair())
	must(t, w.Problem())
	want(t, afterKill(t, w.dir), "d", "e")
	w.wantLost(t)

	w.block(t)
	must(t, w.Close())
	w.wantLost(t, "d", "e")
}

// A second process has locked the new directory first. Its files stay untouched until it ends.
func TestAnotherProcessTakesTheDirectory(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	must(t, os.RemoveAll(w.dir))
	second := openWatched(t, w.dir)
	appendAll(t, second.q, "xx", "y", "z")
	appendAll(t, queue(t, second.Store, "more"), "m")
	_, entries := next(t, second.q, 1)
	must(t, second.q.Done(entries))

	if err := w.q.Append(t.Context(), []byte("refused")); !errors.Is(err, ErrLocked) {
		t.Fatalf("Append: got %v, want ErrLocked", err)
	}
	_, entries = next(t, w.q, 2)
	must(t, w.q.Done(entries))
	want(t, afterKill(t, w.dir), "y", "z")

	must(t, second.Close())
	must(t, w.Repair())
	appendAll(t, w.q, "f")
	want(t, afterKill(t, w.dir), "d", "e", "xx", "y", "z", "f") // only this process knows that xx is delivered
	want(t, take(t, w.q), "d", "e", "y", "z", "f")
	want(t, take(t, queue(t, w.Store, "more")), "m")
	if n, _ := w.Size(); n != 0 {
		t.Errorf("spool size after delivery: got %d bytes, want 0", n)
	}
}

func TestNewerSpoolInOurPlaceIsUntouched(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	must(t, os.RemoveAll(w.dir))
	must(t, os.Mkdir(w.dir, dirMode))
	must(t, os.WriteFile(filepath.Join(w.dir, versionFile), []byte("9\n"), fileMode))
	if err := w.Repair(); !errors.Is(err, ErrNewerFormat) {
		t.Fatal(err)
	}
	if names, _ := listQueueNames(w.dir); len(names) > 0 {
		t.Errorf("queues in the newer spool: got %v, want none", names)
	}
}

func TestOverwrittenEntriesAreReported(t *testing.T) {
	t.Parallel()
	const entry = entryHead + 1
	cut := func(size int) func(string) error {
		return func(path string) error { return os.Truncate(path, int64(size)) }
	}
	zero := func(at, n int) func(string) error {
		return func(path string) error {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			_, err = f.WriteAt(make([]byte, n), int64(at))
			return errors.Join(err, f.Close())
		}
	}

	for name, c := range map[string]struct {
		segment    int
		harm       func(path string) error
		lost, left string
	}{
		"emptied":                    {1, cut(0), "c d", "b e f"},
		"cut between entries":        {1, cut(len(magic) + entry), "d", "b c e f"},
		"cut within an entry":        {1, cut(len(magic) + entry + 5), "d", "b c e f"},
		"zeroed":                     {1, zero(0, len(magic)+2*entry), "c d", "b e f"},
		"first entry zeroed":         {1, zero(len(magic), entry), "c", "b d e f"},
		"delivered entry zeroed":     {0, zero(len(magic), entry), "", "b c d e f"},
		"cut before the position":    {0, cut(len(magic) + 3), "b", "c d e f"},
		"the segment that is in use": {2, cut(0), "e", "b c d f"},
	} {
		for _, repair := range []bool{true, false} {
			t.Run(fmt.Sprint(name, "/repair=", repair), func(t *testing.T) {
				w := newWatched(t)
				must(t, c.harm(segmentsOf(t, w.q)[c.segment]))
				appendAll(t, w.q, "f")

				if repair {
					must(t, w.Repair())
				}

				want(t, afterKill(t, w.dir), strings.Fields(c.left)...)
				var delivered []string
				for w.q.Waiting() > 0 {
					texts, entries := next(t, w.q, 1000)
					must(t, w.q.Done(entries))
					delivered = append(delivered, texts...)
				}

				want(t, delivered, strings.Fields(c.left)...)
				w.wantLost(t, strings.Fields(c.lost)...)
				if n, _ := w.Size(); n != 0 || w.labelCount.Load() != 0 {
					t.Errorf("after delivery: got %d bytes and %d labels, want none", n, w.labelCount.Load())
				}
			})
		}
	}
}

// Entries that were read before their file was cut are delivered, so they are not lost.
func TestCutDuringDelivery(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	texts, entries := next(t, w.q, 2)
	want(t, texts, "b", "c")
	must(t, os.Truncate(segmentsOf(t, w.q)[1], 0))
	must(t, w.Repair())
	must(t, w.q.Done(entries))
	must(t, w.Repair())
	w.wantLost(t, "d")
	want(t, take(t, w.q), "e")
}

func TestPowerCut(t *testing.T) {
	t.Parallel()
	zero := func(t *testing.T, path string) {
		info, err := os.Stat(path)
		must(t, err)
		must(t, os.WriteFile(path, make([]byte, info.Size()), fileMode))
	}

	t.Run("files that are not synced", func(t *testing.T) {
		w := newWatched(t)
		must(t, w.Close())
		for _, name := range []string{versionFile, "q-q/" + positionFile, "q-q/" + checkpointFile} {
			zero(t, filepath.Join(w.dir, name))
		}
		w = openWatched(t, w.dir)
		want(t, take(t, w.q), "a", "b", "c", "d", "e")
		w.wantNotice(t, "position is damaged")
	})

	t.Run("a disk that lies about syncs", func(t *testing.T) {
		w := newWatched(t)
		must(t, w.Close())
		files := segmentsOf(t, w.q)
		zero(t, files[1])
		must(t, os.Truncate(files[2], int64(len(magic))+5))
		w = openWatched(t, w.dir)
		want(t, take(t, w.q), "b")
		if d := w.Damaged(); len(d) != 1 || d[0].File != files[1] {
			t.Errorf("reported damage: got %v, want one section in %s", d, files[1])
		}
		w.wantNotice(t, "removed 5 bytes")
	})
}

func TestReadWithoutLockFile(t *testing.T) {
	t.Parallel()
	w := newWatched(t)
	must(t, w.Close())
	must(t, os.Remove(filepath.Join(w.dir, lockFile)))
	n := 0
	must(t, Read(w.dir, func(string, Entry) error { n++; return nil }))
	if n != 4 {
		t.Errorf("Read: got %d entries, want 4", n)
	}
}

// Writers and a deliverer run while the directory is taken away again and again. Each accepted entry is delivered once.
func TestDisplacedUnderLoad(t *testing.T) {
	t.Parallel()
	w := openWatched(t, filepath.Join(t.TempDir(), "spool"))
	trash := t.TempDir()

	var accepted sync.Map
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			for i := range 50 {
				text := fmt.Sprint(writer, "/", i)
				if w.q.Append(t.Context(), []byte(text)) == nil {
					accepted.Store(text, true)
				}
			}
		})
	}

	finished := make(chan struct{})
	go func() { writers.Wait(); close(finished) }()

	delivered := map[string]int{}
	random := rand.New(rand.NewPCG(1, 2))
	for round, running := 0, true; running; round++ {
		select {
		case <-finished:
			running = false
		default:
		}

		if random.IntN(3) == 0 {
			must(t, os.Rename(w.dir, filepath.Join(trash, fmt.Sprint(round))))
		}

		entries, _ := w.q.Next(4) // removing a delivered file fails if the directory has just gone
		_ = w.q.Done(entries)
		for _, e := range entries {
			delivered[string(e.Data)]++
		}
		must(t, w.Repair())
	}

	for _, text := range afterKill(t, w.dir) {
		delivered[text]++
	}

	n := 0
	for text := range accepted.Range {
		n++
		if times := delivered[text.(string)]; times != 1 {
			t.Errorf("%s was delivered %d times, want once", text, times)
		}
	}

	if n == 0 {
		t.Error("no entry was accepted")
	}
	w.wantLost(t)
}
