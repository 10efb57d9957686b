package clientprops

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
)

// continuedPassword returns a file whose password has one x on each of its lines.
func continuedPassword(lines int) []byte {
	return []byte(head + jaas + `password="` + strings.Repeat("x\\\n  ", lines) + `";`)
}

func TestContinuedLinesAreCopiedOnce(t *testing.T) {
	allocatedBytes := func(lines int) uint64 {
		text := continuedPassword(lines)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		file, mistakes, _ := Parse("f", text, Overrides{})
		runtime.ReadMemStats(&after)
		if len(mistakes) > 0 || file.SASL.Password != strings.Repeat("x", lines) {
			t.Fatalf("got the mistakes %v or another password, want one x for each of %d lines", mistakes, lines)
		}
		return after.TotalAlloc - before.TotalAlloc
	}

	few := allocatedBytes(2000)
	many := allocatedBytes(20_000)
	if many > 20*few {
		t.Errorf("ten times the lines allocate %d times the bytes, want at most 20 times", many/few)
	}
}

func TestContinuedLines(t *testing.T) {
	for text, want := range map[string]string{
		"a\\\n  b\nc":       "ab",
		"a\\\\\nb":          `a\\`,
		"a\\\\\\\n\\\nb\nc": `a\\b`,
		"a\\\n\nb":          "a",
		"a\\":               "a",
	} {
		if got, _ := joinContinuedLines(strings.Split(text, "\n")); got != want {
			t.Errorf("%q begins with the line %q, want %q", text, got, want)
		}
	}
}

func BenchmarkContinuedLines(b *testing.B) {
	for _, lines := range []int{10_000, 100_000} {
		text := continuedPassword(lines)
		b.Run(fmt.Sprint(lines), func(b *testing.B) {
			for b.Loop() {
				Parse("f", text, Overrides{})
			}
		})
	}
}
