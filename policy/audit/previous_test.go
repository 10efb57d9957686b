package audit

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestPrevious: the start event says how the earlier log in the file has ended, and which line was its last complete
// one.
func TestPrevious(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ended := filepath.Join(dir, "ended.log")

	a := start(t, Config{Sinks: []Sink{{Type: File, Path: ended}}})
	for range 100 {
		a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)))
	}

	stop(t, a)
	b, err := os.ReadFile(ended)
	if err != nil {
		t.Fatal(err)
	}

	whole := string(b)
	lines := strings.SplitAfter(strings.TrimSuffix(whole, "\n"), "\n")
	const id = "orders-7d9f/01020304"
	for name, c := range map[string]struct {
		log  string
		want event.Previous
	}{
		"ended":  {whole, event.Previous{Ended: event.Stopped, Stream: id, Seq: 102}},
		"killed": {strings.Join(lines[:50], ""), event.Previous{Ended: event.CutOff, Stream: id, Seq: 50}},
		"killed in a line": {strings.Join(lines[:50], "") + lines[50][:300], event.Previous{
			Ended:  event.CutOff,
			Stream: id,
			Seq:    50,
			Torn:   true,
		}},
		"behind the end":    {whole + lines[50][:300], event.Previous{Ended: event.CutOff, Stream: id, Seq: 102, Torn: true}},
		"empty":             {"", event.Previous{Ended: event.Unknown}},
		"only a part":       {lines[50][:300], event.Previous{Ended: event.Unknown, Torn: true}},
		"something else":    {"hello\n", event.Previous{Ended: event.Unknown}},
		"no line in 16 KiB": {whole + strings.Repeat("x", 2*maxLine), event.Previous{Ended: event.Unknown, Torn: true}},
		"other JSON":        {"{}\n", event.Previous{Ended: event.Unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "audit.log")
			if err := os.WriteFile(path, []byte(c.log), 0o600); err != nil {
				t.Fatal(err)
			}

			var other buffer
			stop(t, start(t, Config{Sinks: []Sink{{Type: File, Path: path}, {Type: Writer, W: &other}}}))
			e, err := event.Parse([]byte(other.lines()[0]))
			if err != nil {
				t.Fatal(err)
			}

			c.want.Sink = "file:" + path
			if p := e.Control.Previous; len(p) != 1 || p[0] != c.want {
				t.Errorf("previous run: got %+v, want %+v", p, c.want)
			}
		})
	}
}

// TestPipe: opening a pipe never waits. If the pipe has a reader, it gets the lines. Otherwise New returns an error.
func TestPipe(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}

	sinks := []Sink{{Type: File, Path: path}}
	if _, err := New(Config{Sinks: sinks}); err == nil || !strings.Contains(err.Error(), "this pipe has no reader") {
		t.Fatal(err)
	}

	r, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	stop(t, start(t, Config{Sinks: sinks}))
	line, err := bufio.NewReader(r).ReadString('\n')
	if err != nil || !strings.Contains(line, `"previous":[{"sink":"file:`+path+`","ended":"unknown"}]`) {
		t.Errorf("start event: got %s, %v; want a previous run with an unknown end", line, err)
	}
}

// TestWrittenIsOnDisk: lines that wait for a failing sink do not count as written, but as waiting bytes.
func TestWrittenIsOnDisk(t *testing.T) {
	t.Parallel()
	d, good, reg := &disk{}, &buffer{}, prometheus.NewRegistry()
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: d}, {Type: Writer, W: good}}, Registerer: reg})
	for range 99 {
		a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)))
	}

	good.wait(t, 100)
	settle(t, a)
	written := func() float64 { return metric(t, reg, "ackproxy_audit_events_total", "written", "audit") }
	testkit.Eventually(t, "the gauge to have the lines of one sink", func() bool {
		return metric(t, reg, "ackproxy_audit_queue_bytes", "audit") == float64(len(good.String()))
	})

	if n := written(); n != 0 {
		t.Errorf("events written while the disk is full: got %v, want 0", n)
	}

	d.make(-1)
	stop(t, a)
	if n, waits := written(),
		metric(t, reg, "ackproxy_audit_queue_bytes", "audit"); n != 101 || waits != 0 || len(d.lines()) != 101 {
		t.Errorf("got %v events written, %v bytes waiting and %d lines; want 101, 0 and 101", n, waits, len(d.lines()))
	}
}

// TestPreviousOnStdout is not parallel, because only one log of a process can have standard output.
func TestPreviousOnStdout(t *testing.T) {
	var out buffer
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Stdout, W: &out}}, Digest: Digest{Every: time.Minute}}
	first := opened(t, cfg)
	stop(t, first)
	linesOfFirst := len(out.lines())
	stop(t, opened(t, cfg))

	e, err := event.Parse([]byte(out.lines()[linesOfFirst]))
	if err != nil {
		t.Fatal(err)
	}

	want := event.Previous{Sink: Stdout, Ended: event.Stopped, Stream: first.streamID, Seq: uint64(linesOfFirst)}
	if got := e.Control.Previous; len(got) != 1 || got[0] != want {
		t.Errorf("previous run: got %+v, want %+v", got, want)
	}
}
