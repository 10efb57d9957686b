package sink

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

const mib = 1 << 20

// openOnDisk opens a file that shares a disk with a spool of 1 GiB and a journal of 32 MiB.
func openOnDisk(t *testing.T, path string, rotation *Rotation, disk *diskSpace) *File {
	t.Helper()
	f, err := OpenFile(path, rotation, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close(t.Context()) })

	f.LeaveReserve("", 1024*mib, 32*mib)
	f.reserve.measure = func(fs.FileInfo) (diskSpace, bool) { return *disk, disk.total > 0 }
	return f
}

func TestFileLeavesTheSpoolAReserve(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		disk      diskSpace
		maxTotal  int64
		isRefused bool
	}{
		"room":                       {disk: diskSpace{total: 9000 * mib, available: 289 * mib}},
		"only the reserve":           {disk: diskSpace{total: 9000 * mib, available: 288 * mib}, isRefused: true},
		"a small disk":               {disk: diskSpace{total: 64 * mib, available: 17 * mib}},
		"the rest of a small disk":   {disk: diskSpace{total: 64 * mib, available: 16 * mib}, isRefused: true},
		"no spool on the disk":       {},
		"a limit that fits the disk": {disk: diskSpace{total: 9000 * mib, available: 100 * mib}, maxTotal: 50 * mib},
		"a limit beyond the disk": {
			disk: diskSpace{total: 9000 * mib, available: 100 * mib}, maxTotal: 10_000 * mib, isRefused: true,
		},
	} {
		f := openOnDisk(t, filepath.Join(t.TempDir(), "audit.jsonl"), &Rotation{MaxTotal: c.maxTotal}, &c.disk)
		if _, err := f.writeLines([]byte("event\n")); errors.Is(err, errSpoolReserve) != c.isRefused {
			t.Errorf("%s: got %v, want a refusal: %v", name, err, c.isRefused)
		}

		c.disk.available = c.disk.total
		if n, err := f.writeLines([]byte("event\n")); n == 0 || err != nil {
			t.Errorf("%s, with an empty disk: got %d bytes and %v, want the line written", name, n, err)
		}
	}
}

func TestOldFilesExpireWhileTheFileIsRefused(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	expired := func(days int) (isGone func() bool) {
		name := path + "-" + time.Now().AddDate(0, 0, -days).Format(stampFormat) + "-size"
		if err := os.WriteFile(name, []byte("old\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return func() bool { return !pathExists(name) }
	}

	isGone := expired(5)
	f := openOnDisk(t, path, &Rotation{MaxAge: day}, &diskSpace{total: 9000 * mib})
	testkit.Eventually(t, "the cleanup at the start", isGone)

	isGone = expired(4)
	if _, err := f.writeLines([]byte("event\n")); !errors.Is(err, errSpoolReserve) {
		t.Fatalf("got %v, want a refusal", err)
	}
	testkit.Eventually(t, "a further cleanup", isGone)
}

func TestOnlyTheDiskOfTheSpoolIsMeasured(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	isSupported := runtime.GOOS == "linux" || runtime.GOOS == "darwin"
	for path, want := range map[string]bool{t.TempDir(): isSupported, os.DevNull: false} {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if space, ok := measureSharedDisk(dir, info); ok != want || space.available > space.total {
			t.Errorf("%s: got %+v and shared=%v, want shared=%v", path, space, ok, want)
		}
	}
}
