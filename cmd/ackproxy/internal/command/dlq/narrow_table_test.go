package dlq

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestNarrowTableFits(t *testing.T) {
	var usual, long redrive.Row
	usual.DLQ, usual.Topic, usual.Group, usual.Reason = "dlq.orders", "orders", "billing", "client_reject"
	usual.Records, usual.ReturnedTo = redrive.RecordCounts{Failed: 6, Open: 3, Unconfirmed: 2, Replayed: 1}, "orders"
	usual.Payload = "full"
	long = usual
	long.DLQ = "dlq." + strings.Repeat("ä", 200) + ".eu"
	long.Topic, long.Reason = strings.Repeat("t", 200), strings.Repeat("r", 200)
	long.Group = strings.Repeat("g", 200)
	long.Template = strings.Repeat("cannot parse ", 30) + strings.Repeat("x", 300)

	var out strings.Builder
	printNarrowTable(&out, []redrive.Row{usual, long})
	for line := range strings.Lines(out.String()) {
		if width := utf8.RuneCountInString(line) - 1; width > 120 {
			t.Errorf("a line has %d columns, want at most 120: %s", width, line)
		}
	}
	for _, want := range []string{"dlq.orders ", "client_reject", "  6       3     2  ", "ä.eu ",
		"UNCONFIRMED  AGE OF OLDEST OPEN", `1 was replayed to topic "orders".`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
}

func TestRowsMentionOnlyWhatIsUnusual(t *testing.T) {
	usual := redrive.Row{Where: redrive.InTopic, Payload: "full", MaxHops: 1, Records: redrive.RecordCounts{Failed: 1}}
	if got := describeRow(&usual, time.Now()); len(got) != 1 {
		t.Errorf("got %q, want only the age of the newest", got)
	}

	for want, change := range map[string]func(*redrive.Row){
		"failed again after a replay": func(r *redrive.Row) { r.MaxHops = 2 },
		"no payload":                  func(r *redrive.Row) { r.Payload = "omitted" },
		"in the spool (refused)":      func(r *redrive.Row) { r.Where, r.Refused = redrive.InSpool, true },
		"counted in those rows":       func(r *redrive.Row) { r.Records.Failed = 0 },
	} {
		row := usual
		change(&row)
		if got := describeRow(&row, time.Now()); len(got) != 2 || !strings.Contains(got[1], want) {
			t.Errorf("got %q, want a second sentence with %q", got, want)
		}
	}
}

func TestOneRecordIsSingular(t *testing.T) {
	at := withLetters(t, 1)
	for command, want := range map[string]string{"redrive": "1 dead letter from", "discard": "1 dead letter in"} {
		r := clitest.InProcess(t, "dlq", command, "--bootstrap", at, "--topic", "dlq.orders", "--dry-run",
			"--filter", "topic=orders")
		if !strings.Contains(r.Out, want) {
			t.Errorf("dlq %s: got %s%s, want %q", command, r.Out, r.Err, want)
		}
	}
}
