package journal

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"testing"
)

func TestACutHeadIsWrittenAgain(t *testing.T) {
	dir := NewDir(filepath.Join(t.TempDir(), "audit"), func(err error) { t.Log(err) })
	if err := dir.Open(); err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	head, _, err := dir.OpenHead()
	if err != nil {
		t.Fatal(err)
	}
	defer head.Close()

	run := Run{Stream: "a/1", First: 1}
	addLine := func() error {
		run.Hashes = append(run.Hashes, bytes.Repeat([]byte{7}, sha256.Size)...)
		return head.Store(&run)
	}

	cut := func() error { return os.Truncate(dir.Path(headName), 0) }
	check := func() error { return head.Repair(&run) }
	for _, step := range []func() error{addLine, cut, addLine, check} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}

	if _, found, err := dir.OpenHead(); err != nil || !bytes.Equal(found.Hashes, run.Hashes) {
		t.Errorf("head for the next run: got %+v, %v; want all hashes", found, err)
	}
}
