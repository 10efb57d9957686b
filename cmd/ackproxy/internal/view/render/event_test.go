package render

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// On a terminal, each event has one line with the most important facts. Without colour, there are no escape codes.
func TestTailOnTerminals(t *testing.T) {
	for _, color := range []bool{true, false} {
		var out bytes.Buffer
		w := &eventWriter{w: &out, look: term.Theme{Color: color, Glyphs: term.ASCII}, columns: 80, showGroup: true}
		if n, err := io.WriteString(w, clitest.TroubleLog(t)); err != nil || n != len(clitest.TroubleLog(t)) {
			t.Fatalf("write: got %d bytes and error %v, want all bytes", n, err)
		}
		if strings.Contains(out.String(), "\x1b") != color || !strings.Contains(out.String(), "INVALID_RECORD_STATE") ||
			strings.Contains(out.String(), "30.6 s") {
			t.Errorf("colour %v:\n%s", color, &out)
		}
	}
}

func TestEventsOfAFleetNameTheirProxy(t *testing.T) {
	pod, out := logtest.Sidecar("pod-1"), new(bytes.Buffer)
	pod.Deliver(1, 0, 0, 1)
	w := NewEventWriter(out, true)
	w.Proxy = true
	if _, err := io.WriteString(w, pod.Written()[0]); err != nil ||
		!strings.HasSuffix(out.String(), "group g, proxy pod-1\n") {
		t.Errorf("got error %v and output %q, want group and proxy at its end", err, out)
	}
}

func TestProxyIsNamedOnceThereAreSeveral(t *testing.T) {
	var out bytes.Buffer
	w := NewEventWriter(&out, false)
	for _, proxy := range []string{"pod-1", "pod-1", "a-pod-with-a-very-long-name", "pod-1"} {
		pod := logtest.Sidecar(proxy)
		pod.Deliver(1, 0, 0, 1)
		if _, err := io.WriteString(w, pod.Written()[0]); err != nil {
			t.Fatal(err)
		}
	}

	lines := strings.Split(out.String(), "\n")
	if strings.Contains(lines[1], "proxy") || lines[3] != lines[0]+", proxy pod-1" {
		t.Errorf("want the proxy from the third line on, and the same columns after a long name; got\n%s", &out)
	}
}
