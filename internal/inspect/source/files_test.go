package source

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// warningsOf reads files to their end.
func warningsOf(t *testing.T, names []string, stdin io.Reader) (warnings []string) {
	t.Helper()
	source := Files(names, stdin, func(text string) { warnings = append(warnings, text) })
	defer source.Close()
	if err := Each(source, func(Batch) error { return nil }); err != nil {
		t.Fatal(err)
	}
	return warnings
}

func TestRotatedFilesThatAreNotRead(t *testing.T) {
	line := writtenLines(t)[0] + "\n"
	t.Chdir(t.TempDir())
	for _, name := range []string{"a.jsonl", "a.jsonl.1", "a.jsonl-20260113", "a.jsonl.bak", "b.jsonl"} {
		if err := os.WriteFile(name, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	if err := os.Chtimes(".", time.Time{}, time.Now().Add(-time.Hour)); err != nil {
		t.Fatal(err)
	}

	for names, want := range map[string][]string{
		"a.jsonl":                              {"a.jsonl has rotated files that are not read (2): for the whole log, write a.jsonl*"},
		"a.jsonl a.jsonl.1":                    {"a.jsonl has rotated files that are not read (1): for the whole log, write a.jsonl*"},
		"./a.jsonl a.jsonl.1 a.jsonl-20260113": nil,
		"a.jsonl.1":                            nil,
		"b.jsonl":                              nil,
	} {
		if got := warningsOf(t, strings.Fields(names), nil); !slices.Equal(got, want) {
			t.Errorf("warnings for %s: got %q, want %q", names, got, want)
		}
	}
}

// "cat audit.jsonl*" writes the plain file, and then the compressed ones.
func TestCompressedDataAfterText(t *testing.T) {
	text := strings.Join(writtenLines(t), "\n") + "\n"
	var gzipped bytes.Buffer
	g := gzip.NewWriter(&gzipped)
	io.WriteString(g, text)
	g.Close()

	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}

	for rest, warns := range map[string]bool{
		gzipped.String():                       true,
		string(z.EncodeAll([]byte(text), nil)): true,
		"BZh is text\n":                        false,
	} {
		got := warningsOf(t, []string{"-"}, strings.NewReader(text+rest))
		if strings.Contains(strings.Join(got, "\n"), "begins compressed data, which is not read") != warns {
			t.Errorf("warnings for %.4q: got %q, want one about compressed data: %v", rest, got, warns)
		}
	}
}

// Allocations stand for the work, since time depends on the machine.
func TestManyFilesTakeLinearWork(t *testing.T) {
	perFile := func(logs int) float64 {
		dir := t.TempDir()
		var names []string
		for i := range 2 * logs {
			names = append(names, filepath.Join(dir, fmt.Sprint(i/2, ".jsonl", strings.Repeat(".1", i%2))))
			if err := os.WriteFile(names[i], nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		return testing.AllocsPerRun(1, func() {
			s, err := OpenSnapshot(names, nil, func(text string) { t.Errorf("unexpected warning: %s", text) })
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
		}) / float64(len(names))
	}

	if few, many := perFile(50), perFile(500); many > 4*few {
		t.Errorf("%.0f allocations for each of few files, and %.0f for each of many", few, many)
	}
}
