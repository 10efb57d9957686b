package dirlock

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOneHolderAtATime(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new", "state")
	first, err := Acquire(dir, os.O_RDWR)
	if err != nil || !first.InPlace() {
		t.Fatal(err)
	}
	if _, err := Acquire(dir, os.O_RDONLY); !errors.Is(err, ErrLocked) {
		t.Errorf("a second holder: %v", err)
	}

	os.RemoveAll(dir)
	second, err := Acquire(dir, os.O_RDONLY)
	if err != nil || first.InPlace() || !second.InPlace() {
		t.Fatalf("after the directory was removed: %v, and the first lock is in place: %v", err, first.InPlace())
	}
	if err := errors.Join(first.Close(), second.Close()); err != nil {
		t.Fatal(err)
	}
	third, err := Acquire(dir, os.O_RDWR)
	if err != nil {
		t.Fatalf("after Close: %v", err)
	}
	third.Close()
}
