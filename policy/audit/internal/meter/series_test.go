package meter

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// TestLabels: labels contain no control characters. Two names with the same label share their series until both are
// removed.
func TestLabels(t *testing.T) {
	for in, want := range map[string]string{
		"orders":               "orders",
		"größe 7":              "größe 7",
		"":                     "_unknown",
		"caf\xe9":              "caf\uFFFD",
		"\x1b[2J\r\n\t\x7f":    "\uFFFD[2J\uFFFD\uFFFD\uFFFD\uFFFD",
		"\u009b2J\u2028\u202e": "\uFFFD2J\uFFFD\uFFFD",
	} {
		if got := metriclabel.Of(in); got != want {
			t.Errorf("%q becomes %q, want %q", in, got, want)
		}
	}

	m := New(&Registry{}, 2, nil, new(record.Lookup))
	defer m.Close()

	if s := m.getSeriesCached([]byte("a\x1b"), "t"); s != m.getSeriesCached([]byte("a\x1c"), "t") ||
		s == m.getSeriesCached([]byte("a"), "t") {
		t.Error("want names to share a series exactly if they have the same label")
	}

	m.getSeriesCached([]byte("b"), "t")
	groups := len(m.groups)
	m.getSeriesCached([]byte("c"), "t")
	if len(m.groups) != groups {
		t.Errorf("a group beyond the limit: got %d groups in memory, want still %d", len(m.groups), groups)
	}
}
