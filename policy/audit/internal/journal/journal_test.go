package journal

import (
	"errors"
	"path/filepath"
	"testing"
)

// A process that starts while its predecessor drains gets the second journal. Its successor must find that one.
func TestOpenPrefersAnUnfinishedJournal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	start := func(wantPath string, wantOpen int) (stop func(clean bool)) {
		t.Helper()
		d, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		intents, open, err := d.Intents(1 << 20)
		if err != nil || d.Path != wantPath || len(open) != wantOpen {
			t.Fatalf("%s with %d intents, %v; want %s with %d", d.Path, len(open), err, wantPath, wantOpen)
		}
		return func(clean bool) {
			in, err := intents.Add([]byte("line"), "c-1", true)
			if err == nil && clean {
				err = intents.Resolve(append(open, in)...)
			}
			if err := errors.Join(err, intents.Close(), d.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	first, second := start(path, 0), start(path+".1", 0)
	first(true)
	second(false)
	start(path+".1", 1)(true)
	start(path, 0)(true)
}
