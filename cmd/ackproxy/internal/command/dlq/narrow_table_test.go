package dlq

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestNarrowTableFits(t *testing.T) {
	var usual, long redrive.Row
	usual.DLQ, usual.Topic, usual.Group, usual.Reason = "dlq.orders", "orders", "billing", "client_reject"
	usual.Letters, usual.IDs, usual.Returned, usual.ReturnedTo = 1, 1, 1, "orders"
	long = usual
	long.DLQ = "dlq." + strings.Repeat("ä", 200) + ".eu"
	long.Group = strings.Repeat("g", 200)
	long.Template = strings.Repeat("cannot parse ", 30) + strings.Repeat("x", 300)

	var out strings.Builder
	new(inspection).printNarrowTable(&out, []redrive.Row{usual, long})
	for line := range strings.Lines(out.String()) {
		if width := utf8.RuneCountInString(line) - 1; width > 120 {
			t.Errorf("a line has %d columns, want at most 120: %s", width, line)
		}
	}
	for _, want := range []string{"dlq.orders ", "client_reject", "1 id,", "1 replayed to orders", "ä.eu "} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
}

func TestOneRecordIsSingular(t *testing.T) {
	at := withLetters(t, 1)
	for command, want := range map[string]string{"redrive": ": 1 record read", "discard": "1 dead letter in"} {
		r := clitest.InProcess(t, "dlq", command, "--bootstrap", at, "--topic", "dlq.orders", "--dry-run",
			"--filter", "topic=orders")
		if !strings.Contains(r.Out, want) {
			t.Errorf("dlq %s: got %s%s, want %q", command, r.Out, r.Err, want)
		}
	}
}
