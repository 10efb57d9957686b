package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestDamageAnywhere damages a section of any size, anywhere in a segment. All other entries are delivered.
func TestDamageAnywhere(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	random := rand.NewChaCha8([32]byte{1})
	var texts []string
	for _, n := range []int{0, 5, 700, 40, 3000, 1, 100_000, 9, 9, 9, 600, 600, 20_000, 4} {
		data := make([]byte, n)
		random.Read(data)
		texts = append(texts, string(data))
	}

	whole, starts := image(texts...)
	ends := append(slices.Clone(starts[1:]), len(whole))
	wrong := map[string]func(b []byte){
		"random": func(b []byte) { random.Read(b) },
		"zero":   func(b []byte) { clear(b) },
		"forged": func(b []byte) { copy(b, bytes.Repeat(appendFrame(nil, newMarker(), "forged"), len(b)/30+1)) },
	}

	var places []int
	for _, at := range append(slices.Clone(starts), len(whole)) {
		places = append(places, at-512, at-1, at, at+frameHeaderSize)
	}

	for i, at := range places {
		for _, size := range testenv.InTurn([]int{1, 24, 512, 70_000}, i+i/4) {
			at = min(max(at, 0), len(whole)-1)
			to := min(at+size, len(whole))
			for what, spoil := range wrong {
				b := slices.Clone(whole)
				spoil(b[at:to])
				var rest []string
				for i := range texts {
					if bytes.Equal(b[starts[i]:ends[i]], whole[starts[i]:ends[i]]) {
						rest = append(rest, texts[i])
					}
				}

				s, q := reopen(t, b)
				if got := take(t, q); !slices.Equal(got, rest) {
					t.Fatalf("%s bytes from %d to %d: got %d entries, want the %d undamaged entries",
						what, at, to, len(got), len(rest))
				}
				s.Close()
			}
		}
	}
}

// unmarked returns a segment as earlier versions wrote it.
func unmarked(texts ...string) []byte {
	b := []byte(magic)
	for _, text := range texts {
		body := append(binary.LittleEndian.AppendUint64(nil, 1_700_000_000_000), text...)
		b = binary.LittleEndian.AppendUint32(b, uint32(len(body)))
		b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(body, castagnoli))
		b = append(b, body...)
	}
	return b
}

// TestUnmarked delivers the entries of an earlier version, some of them after a restart. If such a segment is damaged,
// entries after the damage cannot be recognised, and are only kept.
func TestUnmarked(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		segment []byte
		want    []string
	}{
		{unmarked("first", "second", "third"), []string{"first", "second", "third", "new"}},
		{append(unmarked("first", "second"), unmarked("third")[len(magic)+1:]...), []string{"first", "second", "new"}},
	} {
		dir := t.TempDir()
		path := filepath.Join(queueDir(dir, "q"), "0000000000000001.spool")
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), dirMode),
			os.WriteFile(path, c.segment, fileMode)); err != nil {
			t.Fatal(err)
		}

		s := open(t, dir, Options{})
		q := queue(t, s, "q")
		appendAll(t, q, "new")
		texts, entries := next(t, q, 1000)
		want(t, texts, c.want...)

		if err := errors.Join(q.Done(entries[:1]), s.Close()); err != nil {
			t.Fatal(err)
		}

		s = open(t, dir, Options{})
		q = queue(t, s, "q")
		want(t, take(t, q), c.want[1:]...)

		if len(c.want) < 4 {
			wantKept(t, s, q, c.segment)
		} else {
			wantQuiet(t, s, q)
		}
	}
}
