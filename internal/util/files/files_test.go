//go:build unix

package files

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestRead(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(os.WriteFile(at("file"), []byte("text"), 0o600), os.Symlink("file", at("link")),
		syscall.Mkfifo(at("pipe"), 0o600),
		os.WriteFile(at("large"), nil, 0o600), os.Truncate(at("large"), MaxSize+1)); err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string]string{
		at("none"):  "no such file",
		dir:         " is not a file (d",
		at("pipe"):  " is not a file (p",
		"/dev/zero": " is not a file (D",
		at("large"): "larger than 16 MiB",
	} {
		if _, err := Read(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%s): got the error %v, want %s", path, err, want)
		}
	}

	for _, name := range []string{"file", "link"} {
		if text, err := Read(at(name)); err != nil || string(text) != "text" {
			t.Errorf("Read(%s): got %q, %v, want \"text\"", name, text, err)
		}
	}
}
