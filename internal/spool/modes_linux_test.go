package spool

import (
	"io/fs"
	"path/filepath"
	"testing"
)

func TestOnlyTheOwnerReadsRecords(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "spool")
	appendAll(t, queue(t, open(t, dir, Options{}), "q"), "letter")
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v, want no permission for others", path, info.Mode())
		}
		return err
	}))
}
