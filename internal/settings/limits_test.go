package settings

import (
	"fmt"
	"strings"
	"testing"
)

func keys(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func beyondLimits() map[string]struct{ text, want string } {
	r := strings.Repeat
	return map[string]struct{ text, want string }{
		"open brackets": {"any: " + r("[", 200_000), "more than 100 levels"},
		"brackets":      {"any: " + r("[", 100_000) + r("]", 100_000), "more than 100 levels"},
		"JSON":          {r("[", 101) + r("]", 101), "more than 100 levels"},
		"dashes":        {r("- ", 100_000), "more than 100 levels"},
		"values":        {"any: [" + r("1,", 2_000_000) + "]", "more than 200000 values"},
		"size":          {r("#", 17<<20), "larger than 16 MiB"},
		"long alias":    {"any: [&a " + r("x", 100_000) + r(", *a", 100) + "]", "behind aliases"},
		"cycle":         {"any: &a [*a]", "contains itself"},
		"long keys":     {`{"any": {"` + r("k", 5000) + `": [1]}}`, "keys are longer"},
		"mistakes":      {keys(2000, "k%d: 1\n"), "more than 100 mistakes"},
	}
}

func TestLimits(t *testing.T) {
	for name, c := range beyondLimits() {
		if _, m := Read[config]([]byte(c.text)); len(m.All) > MaxMistakes+1 ||
			!strings.Contains(fmt.Sprint(m.Err()), c.want) {
			t.Errorf("%s: got the error %.200v, want %q", name, m.Err(), c.want)
		}
	}
	if c, m := Read[config]([]byte("nodes:\n" + keys(20_000, "  %d: a\n"))); len(c.Nodes) != 20_000 || m.Err() != nil {
		t.Errorf("got %d keys, %v, want 20000", len(c.Nodes), m.Err())
	}
}

func BenchmarkRefusal(b *testing.B) {
	for name, c := range beyondLimits() {
		benchmarkRead(b, name, []byte(c.text))
	}
}

func BenchmarkKeys(b *testing.B) {
	for _, n := range []int{2000, 20_000} {
		benchmarkRead(b, fmt.Sprint(n), []byte("nodes:\n"+keys(n, "  %d: a\n")))
	}
}

func benchmarkRead(b *testing.B, name string, text []byte) {
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			Read[config](text)
		}
	})
}
