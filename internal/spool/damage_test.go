package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

const entryHead = frameHeaderSize + markerSize + timeSize

// secret is the marker of the segments in tests.
const secret = entryMarker("\x00k7\x00\xff\x80m\x00")

// image returns a segment with these entries, and the offset of each.
func image(texts ...string) (b []byte, starts []int) {
	b = []byte(magic)
	for _, text := range texts {
		starts = append(starts, len(b))
		b = appendFrame(b, secret, text)
	}
	return b, starts
}

// reopen opens a spool. Its queue "q" has segments with these bytes, numbered from 1.
func reopen(t *testing.T, segments ...[]byte) (*Store, *Queue) {
	t.Helper()
	dir := t.TempDir()
	for i, b := range segments {
		path := segmentName{uint64(i + 1), secret}.path(queueDir(dir, "q"))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), dirMode), os.WriteFile(path, b, fileMode)); err != nil {
			t.Fatal(err)
		}
	}
	s := open(t, dir, Options{MaxBytes: 1 << 30})
	return s, queue(t, s, "q")
}

// take delivers all entries, and returns their texts.
func take(t *testing.T, q *Queue) []string {
	t.Helper()
	texts, entries := next(t, q, 1<<30)
	if err := q.Done(entries); err != nil {
		t.Fatal(err)
	}
	if q.Waiting() != 0 {
		t.Fatalf("waiting entries after delivery: got %d, want 0", q.Waiting())
	}
	return texts
}

// damagedFiles returns the content of the damaged segments that were kept.
func damagedFiles(t *testing.T, q *Queue) (all [][]byte) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(q.dir, "*"+damagedExtension))
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range names {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b)
	}
	return all
}

// wantKept checks that a segment was kept unchanged, and that its damage is reported.
func wantKept(t *testing.T, s *Store, q *Queue, segment []byte) {
	t.Helper()
	if kept := damagedFiles(t, q); len(kept) != 1 || !bytes.Equal(kept[0], segment) {
		t.Errorf("damaged files: got %d, want one with the segment's unchanged bytes", len(kept))
	}
	if len(s.Damaged()) == 0 {
		t.Error("Damaged reports nothing, want the damaged section")
	}
}

// wantQuiet checks that nothing was kept or reported, because the segment only had an incomplete entry.
func wantQuiet(t *testing.T, s *Store, q *Queue) {
	t.Helper()
	if kept, told := damagedFiles(t, q), s.Damaged(); len(kept) != 0 || len(told) != 0 {
		t.Errorf("got %d damaged files and reported damage %v, want none", len(kept), told)
	}
}

// TestDamagedLength: if the length of an entry is wrong, the entries after it are still delivered. They must not be
// taken for the result of an interrupted write.
func TestDamagedLength(t *testing.T) {
	t.Parallel()
	b, starts := image("first", "second", "third")
	b[starts[1]+2] ^= 1 // makes the length 64 KiB greater
	s, q := reopen(t, b)
	want(t, take(t, q), "first", "third")
	wantKept(t, s, q, b)
	if d := s.Damaged(); len(d) != 1 || d[0].At != int64(starts[1]) || d[0].Bytes != int64(starts[2]-starts[1]) ||
		!strings.Contains(d[0].String(), segmentName{1, secret}.path(q.dir)) {
		t.Errorf("reported damage: got %v, want exactly the second entry, with the segment's path", d)
	}
}

// TestFlipAnyByte changes any single byte, in the last segment and in an earlier one. All other entries are delivered,
// the segment is kept, and the damage is reported.
func TestFlipAnyByte(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	texts := []string{"first", "", "a longer one, with \x00 in it", strings.Repeat("x", 40), "\x00\x00\x00\x00", "last"}
	whole, starts := image(texts...)
	other, _ := image("other")

	for at := range whole {
		flipped := slices.IndexFunc(starts, func(s int) bool { return at < s }) - 1 // -1 means the file header
		switch {
		case at < len(magic):
			flipped = -1
		case flipped < 0:
			flipped = len(texts) - 1
		}

		rest := slices.Clone(texts)
		if flipped >= 0 {
			rest = slices.Delete(rest, flipped, flipped+1)
		}

		masks := []byte{1, 16, 128, 255, max(whole[at], 1)}
		for _, mask := range testenv.InTurn(masks, at) {
			b := slices.Clone(whole)
			b[at] ^= mask
			s, q := reopen(t, b)
			want(t, take(t, q), rest...)
			wantKept(t, s, q, b)
			s.Close()

			if mask == 1 {
				s, q = reopen(t, b, other)
				want(t, take(t, q), append(slices.Clone(rest), "other")...)
				wantKept(t, s, q, b)
				s.Close()
			}
			if t.Failed() {
				t.Fatalf("failed with byte %d XORed with %d", at, mask)
			}
		}
	}
}

// TestTornIsQuiet cuts off the last write at any byte, with or without zero bytes after it, as when a machine stops.
// That is not reported as damage, unless the header is gone from a longer file.
func TestTornIsQuiet(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	whole, starts := image("first", "", strings.Repeat("second ", 20))
	for cut := 0; cut <= len(whole); cut++ {
		for _, zeros := range testenv.InTurn([]int{0, 1, 100, 5000}, cut) {
			if zeros == 1 && slices.Contains(append(slices.Clone(starts), len(whole)), cut+1) {
				continue // all bytes are there, but the last one is wrong
			}

			b, n := append(slices.Clone(whole[:cut]), make([]byte, zeros)...), 0
			for _, end := range append(slices.Clone(starts[1:]), len(whole)) {
				if bytes.HasPrefix(b, whole[:end]) {
					n++
				}
			}

			s, q := reopen(t, b)
			if q.Waiting() != n {
				t.Fatalf("cut at byte %d with %d zero bytes: got %d waiting entries, want %d",
					cut, zeros, q.Waiting(), n)
			}
			if got := take(t, q); len(got) != n {
				t.Fatalf("delivered entries: got %q, want %d", got, n)
			}

			if len(b) > len(magic) && !bytes.HasPrefix(b, []byte(magic)) { // the header is synced before the file grows
				wantKept(t, s, q, b)
			} else {
				wantQuiet(t, s, q)
			}
			if t.Failed() {
				t.Fatalf("failed with the segment cut at byte %d, with %d zero bytes", cut, zeros)
			}
			s.Close()
		}
	}
}

// TestTornTwice: what was cut off does not appear again after the next start.
func TestTornTwice(t *testing.T) {
	t.Parallel()
	whole, _ := image("first", "second")
	s, q := reopen(t, whole[:len(whole)-1])
	appendAll(t, q, "third")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = open(t, s.dir, Options{})
	q = queue(t, s, "q")
	want(t, take(t, q), "first", "third")
	wantQuiet(t, s, q)
}

// TestTornInTheMiddle: an incomplete entry in an earlier segment is damage, because only the last segment is written
// to.
func TestTornInTheMiddle(t *testing.T) {
	t.Parallel()
	whole, _ := image("first", "second")
	other, _ := image("other")
	torn := whole[:len(whole)-1]
	s, q := reopen(t, torn, other)
	want(t, take(t, q), "first", "other")
	wantKept(t, s, q, torn)
}

// TestNotTorn has endings that no interrupted write can leave.
func TestNotTorn(t *testing.T) {
	t.Parallel()
	whole, starts := image("first", "second", "third")
	lengthAndData := slices.Clone(whole)
	lengthAndData[starts[1]+2] ^= 1
	lengthAndData[starts[1]+entryHead] ^= 1

	for what, b := range map[string][]byte{
		"another entry behind it":    lengthAndData,
		"a length that no entry has": append(slices.Clone(whole), 4, 0, 0, 0, 1, 2, 3, 4),
		"more than one entry": []byte(string(whole) + "\x09\x00\x00\x00" + strings.Repeat("\x01", 100) +
			strings.Repeat("\x00", 100)),
		"a segment of another kind":      append([]byte("acksplxx"), bytes.Repeat([]byte{1}, 100)...),
		"the head of another kind":       []byte("acksplxx"),
		"the beginning of no such head":  []byte("acksql"),
		"a head that is wrong, and zero": append([]byte("ackspl0x"), make([]byte, 100)...),
	} {
		t.Run(what, func(t *testing.T) {
			s, q := reopen(t, b)
			take(t, q)
			wantKept(t, s, q, b)
		})
	}
}

// TestDamagedTwice: several entries are damaged, those in between are good, and the last one is incomplete.
func TestDamagedTwice(t *testing.T) {
	t.Parallel()
	whole, starts := image("0", "1", "2", "3", "4", "5")
	b := slices.Clone(whole[:len(whole)-1])
	b[starts[1]+entryHead] ^= 1
	b[starts[2]+entryHead-1] ^= 1 // a bit of its time; tests two damaged entries in a row
	b[starts[4]+5] ^= 1           // a bit of its checksum
	s, q := reopen(t, b)
	got := take(t, q)
	want(t, got[:1], "0")
	wantKept(t, s, q, b)
	b = slices.Clone(whole)
	b[starts[1]+entryHead] ^= 1
	b[starts[3]+2] ^= 1
	s, q = reopen(t, b)
	want(t, take(t, q), "0", "2", "4", "5")
	wantKept(t, s, q, b)

	if d := s.Damaged(); len(d) != 2 {
		t.Errorf("reported damage: got %v, want 2 sections", d)
	}
}

// TestDamageBehindPosition: damage in entries that were already delivered does not matter. Later entries are delivered,
// wherever the damage seems to end.
func TestDamageBehindPosition(t *testing.T) {
	t.Parallel()
	whole, starts := image("0", "1", "2", "3", "4")
	s, q := reopen(t, whole)
	_, entries := next(t, q, 3)
	if err := errors.Join(q.Done(entries), s.Close()); err != nil {
		t.Fatal(err)
	}

	b := slices.Clone(whole)
	b[starts[0]+2] ^= 1
	b[starts[0]+entryHead] ^= 1 // also a bit of its data, so that its end cannot be found
	b[starts[4]+4] ^= 1

	if err := os.WriteFile(segmentName{1, secret}.path(q.dir), b, fileMode); err != nil {
		t.Fatal(err)
	}

	s = open(t, s.dir, Options{})
	q = queue(t, s, "q")
	want(t, take(t, q), "3")
	wantKept(t, s, q, b)
}

// TestDamageAndRestart delivers some entries of a damaged segment, before and after the gap, and the rest after a
// restart. The segment is still kept.
func TestDamageAndRestart(t *testing.T) {
	t.Parallel()
	for delivered := range 4 {
		b, starts := image("0", "1", "2", "3")
		b[starts[1]+1] ^= 1
		s, q := reopen(t, b)
		_, entries := next(t, q, 100)
		if err := errors.Join(q.Done(entries[:min(delivered, 2)]), s.Close()); err != nil {
			t.Fatal(err)
		}
		s = open(t, s.dir, Options{})
		q = queue(t, s, "q")
		want(t, take(t, q), []string{"0", "2", "3"}[min(delivered, 2):]...)
		wantKept(t, s, q, b)
	}
}

// TestDamageKeepsEarlier: a damaged segment does not replace an earlier one with the same number.
func TestDamageKeepsEarlier(t *testing.T) {
	t.Parallel()
	b, starts := image("first")
	b[starts[0]+entryHead] ^= 1
	s, q := reopen(t, b)
	if err := errors.Join(s.Close(), os.WriteFile(segmentName{1, secret}.path(q.dir), b, fileMode)); err != nil {
		t.Fatal(err)
	}
	s = open(t, s.dir, Options{})
	if n := len(damagedFiles(t, queue(t, s, "q"))); n != 2 {
		t.Errorf("damaged files: got %d, want 2", n)
	}
}

// TestForgedEntry: if the length of an entry is damaged, its data cannot pass for other entries, even if somebody made
// it look like them.
func TestForgedEntry(t *testing.T) {
	t.Parallel()
	forged := string(appendFrame(nil, newMarker(), "forged"))
	cut := string(binary.LittleEndian.AppendUint32(nil, 1<<31))
	for _, data := range []string{forged, "data " + forged + forged + " data", forged + cut,
		strings.Repeat(forged, 100)} {
		b, starts := image("first", data+" headers", "third")
		b[starts[1]+3] ^= 1
		s, q := reopen(t, b)
		want(t, take(t, q), "first", "third")
		wantKept(t, s, q, b)
	}
}

// TestForgedInTornTail: the same is true if a write was cut off after data that looks like an entry.
func TestForgedInTornTail(t *testing.T) {
	t.Parallel()
	forged := string(appendFrame(nil, newMarker(), "forged"))
	whole, starts := image("first", strings.Repeat(forged, 5)+" headers")
	for cut := starts[1]; cut < len(whole); cut++ {
		s, q := reopen(t, whole[:cut])
		want(t, take(t, q), "first")
		s.Close()
	}
}

// TestSearchIsBounded: opening the spool does not take too long, even if the data looks like the start of an entry at
// every byte.
func TestSearchIsBounded(t *testing.T) {
	t.Parallel()
	const size = 4 << 20
	head := binary.LittleEndian.AppendUint32(nil, size/2)
	head = append(head, make([]byte, 4+timeSize)...)
	b, starts := image("first", string(bytes.Repeat(head, size/len(head))), "third")
	b[starts[1]+3] ^= 0x40
	began := time.Now()
	s, q := reopen(t, b)

	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("Open took %v, want at most 10s", took)
	}

	want(t, take(t, q), "first", "third")
	wantKept(t, s, q, b)
}

// FuzzDamage damages some bytes of a segment with entries of any size. The delivered entries are the original ones, in
// order, and the segment is kept if any are missing.
func FuzzDamage(f *testing.F) {
	f.Add([]byte{3, 0, 200, 7}, uint16(9), byte(1), uint16(0), byte(0), false)
	f.Add([]byte{3, 0, 200, 7}, uint16(30), byte(128), uint16(60), byte(1), true)
	f.Add([]byte{}, uint16(3), byte(255), uint16(0), byte(0), false)
	f.Add([]byte{1, 1, 1, 1, 1, 1}, uint16(200), byte(4), uint16(20), byte(4), false)
	f.Fuzz(func(t *testing.T, sizes []byte, at uint16, mask byte, at2 uint16, mask2 byte, more bool) {
		var texts []string
		for i, n := range sizes[:min(len(sizes), 20)] {
			texts = append(texts, strings.Repeat(string(rune('a'+i)), int(n)+1))
		}

		whole, starts := image(texts...)
		b := slices.Clone(whole)
		b[int(at)%len(b)] ^= mask
		b[int(at2)%len(b)] ^= mask2

		segments := [][]byte{b}
		if more {
			other, _ := image("0")
			segments = append(segments, other)
		}

		s, q := reopen(t, segments...)
		defer s.Close()

		got := take(t, q)
		if more {
			if len(got) == 0 || got[len(got)-1] != "0" {
				t.Fatalf("the other segment is missing: %q", got)
			}
			got = got[:len(got)-1]
		}

		left := texts
		for _, text := range got {
			i := slices.Index(left, text)
			if i < 0 {
				t.Fatalf("delivered entry %q was never appended, or is out of order", text)
			}
			left = left[i+1:]
		}

		if bytes.Equal(b, whole) {
			want(t, got, texts...)
			wantQuiet(t, s, q)
			return
		}

		flips := 0
		for i := range b {
			if b[i] != whole[i] {
				flips++
			}
		}

		if flips == 1 && len(got) < len(texts)-1 {
			t.Fatalf("one flipped byte in %d entries: got %q, want at most one entry lost", len(texts), got)
		}

		good := 0
		for i, start := range starts {
			end := len(whole)
			if i+1 < len(starts) {
				end = starts[i+1]
			}
			if bytes.Equal(b[start:end], whole[start:end]) {
				good++
			}
		}

		if flips == 1 || len(got) < good {
			wantKept(t, s, q, b)
		}
	})
}
