package journal

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestSegmentStaysUntilItsCopyIsSynced(t *testing.T) {
	t.Parallel()
	dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
	defer dir.Close()

	b, _ := dir.OpenBacklog("sink", 4<<20)
	defer b.Close()

	// A pipe takes the small copy, but cannot be synced.
	draft := dir.Path(filepath.Join(b.compressedDirName(), tmpSegmentName))
	err := errors.Join(b.Append(bytes.Repeat([]byte("line\n"), 200_000)), os.MkdirAll(filepath.Dir(draft), 0o700),
		syscall.Mkfifo(draft, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	plain := b.segments[0].path()
	_, err = b.Compress()
	if _, gone := os.Stat(plain); gone != nil || !errors.Is(err, syscall.EINVAL) {
		t.Errorf("got Compress error %v and Stat error %v, want EINVAL and the plain segment still there", err, gone)
	}
}
