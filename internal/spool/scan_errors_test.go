package spool

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// flakyDisk fails one read.
type flakyDisk struct {
	io.ReaderAt
	reads, failing int
}

func (d *flakyDisk) ReadAt(p []byte, offset int64) (int, error) {
	d.reads++
	if d.reads == d.failing {
		return 0, syscall.EIO
	}
	return d.ReaderAt.ReadAt(p, offset)
}

// Recovery discards what a scan calls torn or damaged, so a scan with any failed read must have no result.
func TestReadErrorEndsTheScan(t *testing.T) {
	t.Parallel()
	s := open(t, t.TempDir(), Options{})
	q := queue(t, s, "q")
	appendAll(t, q, "first", "second", "third")
	paths, _ := filepath.Glob(filepath.Join(q.dir, "*.spool"))

	whole, err := os.ReadFile(paths[0])
	if err != nil {
		t.Fatal(err)
	}

	for name, data := range map[string][]byte{
		"whole": whole, "torn": whole[:len(whole)-2], "torn header": whole[:3],
		"damaged": bytes.Replace(whole, []byte("second"), []byte("broken"), 1),
	} {
		for failing := 1; ; failing++ {
			disk := &flakyDisk{ReaderAt: bytes.NewReader(data), failing: failing}
			found, err := scanSegmentOrFailOnReadError(disk, int64(len(data)), q.marker, true, func(Entry, int64) {})
			if disk.reads < failing {
				break
			}
			if !errors.Is(err, syscall.EIO) {
				t.Errorf("%s, with read %d failing: %+v, %v, want the read error", name, failing, found, err)
			}
		}
	}
}
