package journal

import (
	"io/fs"
	"path/filepath"
	"testing"
)

func TestOnlyTheOwnerReadsEvents(t *testing.T) {
	t.Parallel()
	dir := NewDir(t.TempDir(), func(err error) { t.Error(err) })
	defer dir.Close()
	backlog, _ := dir.OpenBacklog("sink", 1<<20)
	defer backlog.Close()
	if err := backlog.Append([]byte("line\n")); err != nil {
		t.Fatal(err)
	}

	err := filepath.Walk(filepath.Dir(backlog.segments[0].path()), func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v, want no permission for others", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
