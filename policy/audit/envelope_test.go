package audit

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/internal/wiring"
)

// TestOnlyStdoutGetsEnvelopes is not parallel, because only one log of a process can have standard output.
func TestOnlyStdoutGetsEnvelopes(t *testing.T) {
	originals, envelopes := everyType(t)
	if len(envelopes) != len(originals) {
		t.Fatalf("%d envelopes, want %d", len(envelopes), len(originals))
	}

	for i, wrapped := range envelopes {
		line, whole := envelope.Unwrap([]byte(wrapped))
		if !whole || string(line) != originals[i] || len(wrapped) >= envelope.MaxSize {
			t.Fatalf("got\n%s\nwant an envelope with\n%s", wrapped, originals[i])
		}
	}

	for field, types := range jsonTypes(t, envelopes) {
		if len(types) > 1 || field != "message" && !strings.HasPrefix(field, "ackproxy") {
			t.Errorf("%s has the types %v, want only message and ackproxy, and one type for each field", field, types)
		}
	}
}

func TestUnsentEventsGetEnvelopes(t *testing.T) {
	t.Parallel()
	s, down := fakeCluster(t)
	down.Store(true)
	a := opened(t, Config{StateDir: t.TempDir(), Sinks: []Sink{s}, Wiring: wiring.Audit{Envelope: true}})
	acknowledge(t, a, 0, 100)
	var out buffer
	a.CopyUnsent(&out)
	out.wait(t, 101)
	giveUp(a)

	var originals []string
	for _, wrapped := range out.lines() {
		line, whole := envelope.Unwrap([]byte(wrapped))
		if !whole {
			t.Fatalf("want an envelope, got %s", wrapped)
		}
		originals = append(originals, string(line))
	}

	if got := accountOf(t, "", originals); got.acks != 100 {
		t.Errorf("%d acknowledgements, want 100", got.acks)
	}
}

func TestRestartRecognisesBothFormats(t *testing.T) {
	t.Parallel()
	line := []byte(`{"v":1,"type":"share.ack","stream":{"id":"a/1","seq":7}}` + "\n")
	for _, tail := range [][]byte{line, envelope.Append(nil, line)} {
		o := sinkOutput{lastSeqByStream: map[string]uint64{}}
		o.parseAndTrackLastLine(tail)
		if got := o.lastSeqByStream["a/1"]; got != 7 {
			t.Errorf("the last event is %d, want 7 after %s", got, tail)
		}
	}
}
