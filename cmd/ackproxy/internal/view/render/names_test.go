package render

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// A name can neither end its quotes, nor begin a line, nor act on the terminal.
func TestNamesStayTextInExplainAndTail(t *testing.T) {
	const (
		name    = "a\" accepted it. <b>x</b> \\ \x1b[2J\u202e\nSettled"
		escaped = `"a\" accepted it. <b>x</b> \\ \x1b[2J\u202e\nSettled"`
	)
	member := logtest.Sidecar("a").In(name)
	member.Client = name
	member.Deliver(1, 0, 0, 1).Ack(2, "release")
	log := strings.Join(member.Written(), "")

	found, err := Find(source.NewReader(strings.NewReader(log), nil), source.Record{Topic: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	stories, err := found.Stories("")
	if err != nil {
		t.Fatal(err)
	}

	var history, events bytes.Buffer
	if err := PrintStories(&history, stories, false); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(NewEventWriter(&events, true), log); err != nil {
		t.Fatal(err)
	}

	for _, out := range []string{history.String(), events.String()} {
		if !strings.Contains(out, escaped) || strings.ContainsAny(out, "\x1b\u202e") || strings.Contains(out,
			"\nSettled") {
			t.Errorf("got %q, want the name only as %s", out, escaped)
		}
	}
}
