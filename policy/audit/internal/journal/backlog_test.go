package journal

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A backlog returns what it was given, whatever sizes are appended and discarded, also after it is opened again.
func TestBacklogIsAQueue(t *testing.T) {
	dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
	if err := dir.Open(); err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	const lineSize, limit = 10, 1600
	r := rand.New(rand.NewPCG(1, 2))
	var want []byte
	for round := range 20 {
		b, err := dir.OpenBacklog("sink", limit)
		if err != nil {
			t.Fatal(err)
		}

		for step := range 30 {
			lines := bytes.Repeat(fmt.Appendf(nil, "%04d %04d\n", round, step), 1+r.IntN(12))
			if err := b.Append(lines); err == nil {
				want = append(want, lines...)
			} else if !errors.Is(err, ErrFull) {
				t.Fatal(err)
			}
			if _, err := b.Compress(); err != nil {
				t.Fatal(err)
			}
			if got, damage := b.Peek(make([]byte, 55)); damage != nil || len(got) == 0 || !bytes.HasPrefix(want, got) ||
				b.Waiting() != int64(len(want)) {
				t.Fatalf("round %d, step %d: %q, %v, %d bytes; want %q", round, step, got, damage, b.Waiting(), want)
			}

			if r.IntN(4) == 0 { // a sink may have read these from memory, before they came here
				n := lineSize * r.IntN(len(want)/lineSize+1)
				if err := b.Discard(int64(n)); err != nil {
					t.Fatal(err)
				}
				want = want[n:]
			}
		}

		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Zeros cost the lines that they touch, and no others.
func TestZerosInABacklog(t *testing.T) {
	path := t.TempDir()
	os.Mkdir(filepath.Join(path, "sink"), 0o700)
	os.WriteFile(filepath.Join(path, "sink", "1.jsonl"), []byte("one\ntw\x00\x00\x00\x00ee\nfour\nfi"), 0o600)
	dir := NewDir(path, func(err error) { t.Error(err) })
	dir.Open()
	defer dir.Close()

	b, err := dir.OpenBacklog("sink", 1000)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()

	var got []string
	for b.Waiting() > 0 {
		lines, damage := b.Peek(make([]byte, 100))
		if damage != nil {
			got = append(got, fmt.Sprint(damage.Bytes, " bytes, torn ", damage.Torn))
			b.Discard(damage.Bytes)
		} else {
			got = append(got, string(lines))
			b.Discard(int64(len(lines)))
		}
	}

	if want := `["one\n" "9 bytes, torn false" "four\n" "2 bytes, torn true"]`; fmt.Sprintf("%q", got) != want {
		t.Errorf("backlog content: got %q, want %s", got, want)
	}
}
