package source

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFileEndReadsWithinItsBound(t *testing.T) {
	first, second := string(SkippedLine(1)), string(SkippedLine(2))
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	if err := os.WriteFile(path, []byte(first+second), 0o600); err != nil {
		t.Fatal(err)
	}

	for maxBytes, want := range map[int]string{1 << 20: first + second, len(second) + 5: second, 5: ""} {
		end, err := FileEnd(path, int64(maxBytes))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		err = Each(end, func(b Batch) error {
			got += string(b.Lines)
			return nil
		})
		end.Close()
		if err != nil || got != want {
			t.Errorf("the last %d bytes: got %q, %v, want %q", maxBytes, got, err, want)
		}
	}

	if _, err := FileEnd(os.DevNull, 1); err == nil {
		t.Error("a device: got no error, want a refusal")
	}
}
