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
		t.Errorf("second Acquire: got %v, want ErrLocked", err)
	}

	os.RemoveAll(dir)
	second, err := Acquire(dir, os.O_RDONLY)
	if err != nil || first.InPlace() || !second.InPlace() {
		t.Fatalf("Acquire after the directory was removed: got %v, first lock in place %v, want only the second in place",
			err, first.InPlace())
	}
	if err := errors.Join(first.Close(), second.Close()); err != nil {
		t.Fatal(err)
	}

	third, err := Acquire(dir, os.O_RDWR)
	if err != nil {
		t.Fatalf("Acquire after Close failed: %v", err)
	}
	third.Close()
}
