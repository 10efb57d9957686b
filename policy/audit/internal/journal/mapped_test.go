package journal

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func openIntents(t *testing.T, dir string, maxBytes int64) (*Intents, []*Intent) {
	t.Helper()
	s, open, err := (&Dir{Path: dir}).Intents(maxBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s, open
}

// The file grows while others write. A process with a lower limit still finds and resolves every intent.
func TestIntentsSurviveGrowth(t *testing.T) {
	dir := t.TempDir()
	s, _ := openIntents(t, dir, 8<<20)
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			for range 100 {
				if _, err := s.Add(bytes.Repeat([]byte{'x'}, 1+w*700), string(rune(w)), true); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	next, open := openIntents(t, dir, 1<<18) // s was neither closed nor synced
	if err := next.Resolve(open...); err != nil || len(open) != 800 {
		t.Fatalf("%d intents: %v", len(open), err)
	}
	if _, open = openIntents(t, dir, 1<<18); len(open) > 0 {
		t.Errorf("%d intents are still open", len(open))
	}
}

// Cutting the file raises SIGBUS, as a broken disk does.
func TestIntentAfterFault(t *testing.T) {
	dir := t.TempDir()
	s, _ := openIntents(t, dir, 1<<20)
	s.Add([]byte("before"), "c", true)
	if err := os.Truncate(filepath.Join(dir, "intents"), 0); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		in, err := s.Add([]byte("after"), "c", true)
		if err != nil {
			t.Fatal(err)
		}
		if data, err := s.Read(in); string(data) != "after" {
			t.Errorf("%q, %v", data, err)
		}
	}
	s.Close()
	if _, err := s.Add([]byte("late"), "c", true); err == nil {
		t.Error("a closed journal takes an intent")
	}
}
