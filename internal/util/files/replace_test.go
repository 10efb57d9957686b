package files

import (
	"os"
	"path/filepath"
	"testing"
)

// A log limits repeated messages by their text.
func TestReplaceRepeatsTheTextOfAFailure(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state.json")
	if err := os.MkdirAll(filepath.Join(path, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}

	first := Replace(path, []byte("a"))
	second := Replace(path, []byte("a"))
	if first == nil || second == nil || first.Error() != second.Error() {
		t.Errorf("got the errors %q and %q, want the same one twice", first, second)
	}
}
