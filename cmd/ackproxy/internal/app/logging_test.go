package app

import (
	"bytes"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// A log entry is a single line, even if its message repeats text from a client.
func TestLogEscapes(t *testing.T) {
	for _, format := range []config.Format{config.FormatText, config.FormatJSON} {
		var b bytes.Buffer
		log := NewLogger(&b, config.Log{Level: "info", Format: format})
		log.Warn().Str("group", "g\x1b\nforged").Msg("no topic for a\x1b[2J\nforged")
		if out := b.String(); strings.Count(out, "\n") != 1 || strings.Contains(out, "\x1b") ||
			!strings.Contains(out, "no topic for a") {
			t.Errorf("%s log: got %q, want one line without escape codes", format, out)
		}
	}
}
