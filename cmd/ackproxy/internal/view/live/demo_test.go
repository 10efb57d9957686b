package live_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/demo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestPageMatchesAudit runs the demo with 50,000 records, and compares each record at many moments.
func TestPageMatchesAudit(t *testing.T) {
	var lines bytes.Buffer
	result, _, err := demo.Run(t.Context(), make(chan struct{}), demo.Options{
		Records: int64(testenv.Rounds(42_000, 8400)),
		Members: 5,
		Brokers: 3,
		Once:    true,
		Seed:    3,
		Between: func(to io.Writer) io.Writer { return io.MultiWriter(&lines, to) },
	})
	if err != nil || !result.Match {
		t.Fatalf("demo: got error %v and result %+v, want a match", err, result)
	}
	if n := result.Acks.Accept + result.Acks.Release + result.Acks.Reject; int(n) < testenv.Rounds(50_000, 10_000) {
		t.Fatalf("acknowledgements: got %d, want at least %d", n, testenv.Rounds(50_000, 10_000))
	}

	live.CompareWithExplain(t, &lines)
}
