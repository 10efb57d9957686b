package audit

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// valve is a sink that blocks until it is opened.
type valve struct {
	buffer
	opened  chan struct{}
	open    func()
	entered chan struct{} // closed by the first write
	enter   func()
}

func newValve(t testing.TB) *valve {
	v := &valve{opened: make(chan struct{}), entered: make(chan struct{})}
	v.open = sync.OnceFunc(func() { close(v.opened) })
	v.enter = sync.OnceFunc(func() { close(v.entered) })
	t.Cleanup(v.open)
	return v
}

func (v *valve) Write(p []byte) (int, error) {
	v.enter()
	<-v.opened
	return v.buffer.Write(p)
}

// acknowledge passes the offsets from first up to end through an auditor, as the proxy does. It leaves the journal
// time.
func acknowledge(t testing.TB, a *Auditor, first, end int64) {
	acknowledgeWith(t, a, first, end, accept)
}

// bulky is accept with random texts. Its line takes about 900 bytes of a compressed backlog, which a test can then
// fill.
func bulky(t testing.TB, offset int64) *policy.Outcome {
	text := func() string {
		random := make([]byte, 270)
		rand.Read(random)
		return base64.URLEncoding.EncodeToString(random)
	}
	o := accept(t, offset)
	o.Note = text()
	o.Request.ClientID = []byte(text())
	o.Request.MemberID = []byte(text())
	return o
}

func acknowledgeWith(t testing.TB, a *Auditor, first, end int64, outcome func(testing.TB, int64) *policy.Outcome) {
	for offset := first; offset < end; offset++ {
		o := outcome(t, offset)
		if err := intend(a, o); err != nil {
			t.Fatal(err)
		}
		a.Observe(o)
		if offset%100 == 0 {
			formatted(t, a)
		}
	}
	formatted(t, a)
}

func TestBlockedSinkDelaysNoOther(t *testing.T) {
	t.Parallel()
	slow, good := newValve(t), &buffer{}
	a := opened(t, Config{Sinks: []Sink{{Type: Writer, W: slow}, {Type: Writer, W: good}}})
	acknowledge(t, a, 0, 3000)
	good.wait(t, 3001)
	slow.open()
	stop(t, a)
	if !slices.Equal(slow.lines(), good.lines()) {
		t.Errorf("the slow sink has %d lines and the other %d, want identical lines",
			len(slow.lines()), len(good.lines()))
	}
}

func TestSinkIsStalledOnlyWhileItTakesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		blocked := newValve(t)
		a := opened(t, Config{Sinks: []Sink{{Type: Writer, W: blocked}}})
		expect := func(after time.Duration, when string, want bool) {
			time.Sleep(after)
			synctest.Wait()
			if got := a.Stalled(); got != want {
				t.Errorf("%s: got stalled=%v, want %v", when, got, want)
			}
		}

		acknowledge(t, a, 0, 5)
		expect(time.Second, "after a moment", false)
		expect(5*time.Second, "after some seconds", true)
		blocked.open()
		expect(0, "after the recovery", false)
		expect(time.Minute, "while it is idle", false)
		acknowledge(t, a, 5, 6)
		expect(0, "after the idle time", false)
		stop(t, a)
	})
}

// While the only sink blocks, the metrics go on, and lines wait with their verdicts for as long as the journal has
// room.
func TestOnlySinkBlocks(t *testing.T) {
	t.Parallel()
	n := testenv.Rounds(12_000, 4000)
	v, reg := newValve(t), prometheus.NewRegistry()
	a := opened(t, Config{
		StateDir:   t.TempDir(),
		Sinks:      []Sink{{Type: Writer, W: v}},
		Journal:    Journal{MaxBytes: 1 << 30},
		QueueBytes: 1 << 20,
		Registerer: reg,
	})

	acknowledge(t, a, 0, int64(n))
	if got := metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", "orders", "orders.v1", "accept",
		"accepted"); got != float64(n) {
		t.Errorf("acknowledged records in the metrics: got %v, want %d", got, n)
	}
	if s := a.Stats(); s.Written != 0 || s.Dropped != 0 ||
		metric(t, reg, "ackproxy_audit_backlog_bytes", "writer", "audit") == 0 {
		t.Errorf("stats: got %+v, want nothing written or dropped, and a backlog gauge above 0", s)
	}
	if fill := metric(t, reg, "ackproxy_audit_backlog_fill_ratio", "writer", "audit"); fill <= 0 || fill >= 1 {
		t.Errorf("the waiting lines take %v of the room, want a part of it", fill)
	}

	v.open()
	stop(t, a)
	got := accountOf(t, "writer", v.lines())
	for i, e := range got.events {
		if e.Stream.Seq != uint64(i+1) || e.Control == nil && e.Verdict.State != "accepted" {
			t.Fatalf("line %d: got %+v, want that sequence number and an accepted verdict", i+1, e)
		}
	}

	if got.acks != n {
		t.Errorf("share.ack events: got %d, want %d", got.acks, n)
	}
}

// Whatever ends a run while a sink is blocked, that sink gets each line from the next run, or its count. The other sink
// gets nothing twice.
func TestBlockedAtTheEnd(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		name    string
		journal Journal
		crash   bool
		loses   bool
	}{
		{name: "stop"},
		{name: "stop without intents", journal: Journal{Intents: IntentsOff}},
		{name: "crash", crash: true},
		{name: "stop without room", journal: Journal{MaxBytes: 1 << 20}, loses: true},
		{name: "stop without room and intents", journal: Journal{MaxBytes: 1 << 20, Intents: IntentsOff}, loses: true},
		{name: "crash without room", journal: Journal{MaxBytes: 1 << 20}, crash: true, loses: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			const n = 3000
			var good, next buffer
			cfg := Config{
				StateDir:   t.TempDir(),
				Sinks:      []Sink{{Type: Writer, W: newValve(t)}, {Type: Writer, W: &good}},
				Journal:    c.journal,
				QueueBytes: 2 << 20,
			}

			a := opened(t, cfg)
			for first := int64(0); first < n; first += 50 {
				acknowledgeWith(t, a, first, first+50, bulky)
				good.wait(t, int(first)+51)
			}

			if c.crash {
				testkit.Eventually(t, "all lines to be secured", func() bool {
					return len(leftIn(t, cfg.StateDir)) == 0
				})
				cfg.StateDir = crashed(t, cfg.StateDir)
			}
			if err := giveUp(a); err == nil || !strings.Contains(err.Error(), "for the next start") {
				t.Errorf("Close: got %v, want an error that events wait for the next start", err)
			}

			cfg.Sinks[0].W = &next
			stop(t, opened(t, cfg))
			got := accountOf(t, "writer", next.lines())
			if got.acks+got.lost != n || len(got.offsets) != got.acks || got.lost > 0 != c.loses {
				t.Errorf("got %d events for %d offsets and %d lost, want %d in all, no duplicates, and loss=%v",
					got.acks, len(got.offsets), got.lost, n, c.loses)
			}
			if c.loses && (got.gaps[0].Reason != "sink_error" || !strings.Contains(got.gaps[0].Detail, "blocked")) {
				t.Errorf("gap: got %+v, want a sink_error about a blocked sink", got.gaps[0])
			}
			if other := accountOf(t, "", good.lines()); other.acks != n {
				t.Errorf("share.ack events in the other sink: got %d, want %d", other.acks, n)
			}
		})
	}
}

// A gap keeps the numbers and the stream of its lines through further runs whose sink takes nothing.
func TestGapOutlastsBlockedRuns(t *testing.T) {
	t.Parallel()
	const n = 3000
	cfg := Config{
		StateDir: t.TempDir(),
		Sinks:    []Sink{{Type: Writer, W: newValve(t)}},
		Journal:  Journal{MaxBytes: 1 << 20},
	}

	first := opened(t, cfg)
	acknowledgeWith(t, first, 0, n, bulky)
	giveUp(first)

	for range 3 { // what is left of the backlog's room is soon used up
		a := opened(t, cfg)
		for range 20 {
			a.Control("note", Field{"text", strings.Repeat("x", 5000)})
		}
		giveUp(a)
	}

	var out buffer
	cfg.Sinks[0].W = &out
	stop(t, opened(t, cfg))

	got := accountOf(t, "writer", out.lines())
	own := slices.DeleteFunc(got.events, func(e *event.Event) bool {
		return e.RecoveredFrom != first.streamID || e.Control == nil
	})
	if len(own) != 1 || own[0].Control.LastSeq != n+2 || got.acks+got.lost != n {
		t.Errorf("got %d events and %d lost, want %d in all and one gap up to the first run's last line; gaps: %+v",
			got.acks, got.lost, n, got.gaps)
	}
}

// A loss that has its gap event must not get another one after a crash.
func TestGapIsNotRepeatedAfterACrash(t *testing.T) {
	t.Parallel()
	slow := newValve(t)
	cfg := Config{
		StateDir:   t.TempDir(),
		Sinks:      []Sink{{Type: Writer, W: slow}},
		Journal:    Journal{MaxBytes: 1 << 20},
		QueueBytes: 2 << 20,
	}
	a := opened(t, cfg)
	acknowledgeWith(t, a, 0, 3000, bulky)
	slow.open()
	testkit.Eventually(t, "the gap to be written and secured", func() bool {
		isGap := func(line string) bool { return strings.Contains(line, `"kind":"gap"`) }
		isWritten := slices.ContainsFunc(slow.lines(), isGap) && a.stream.Cursors()[0].Waiting() == 0
		return isWritten && len(leftIn(t, cfg.StateDir)) == 0
	})
	cfg.StateDir = crashed(t, cfg.StateDir)
	stop(t, a)

	var next buffer
	cfg.Sinks = []Sink{{Type: Writer, W: &next}}
	stop(t, opened(t, cfg))
	if got := accountOf(t, "writer", next.lines()); got.lost > 0 {
		t.Errorf("the next run reports %d lost events again, want none; gaps: %+v", got.lost, got.gaps)
	}
}

// leftIn returns the records with lines that a crash would leave in a state directory.
func leftIn(t *testing.T, dir string) (lines []uint64) {
	s, err := openStorage(Config{
		Name:     "audit",
		StateDir: crashed(t, dir),
		Sinks:    []Sink{{Type: Stdout}},
	}, &errorReporter{reportedAt: map[string]time.Time{}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.dir.Close()

	for _, r := range s.leftovers.Records {
		if r.LastSeq > 0 {
			lines = append(lines, r.LastSeq)
		}
	}
	return lines
}

// A pipe that nobody reads ends with a whole line, and the next run goes on with the line after it.
func TestStalledPipe(t *testing.T) {
	t.Parallel()
	const n = 400
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}

	pipe, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()

	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: File, Path: path}}}
	a := opened(t, cfg)
	acknowledge(t, a, 0, n)
	giveUp(a)
	first, _ := io.ReadAll(pipe)

	a = opened(t, cfg)
	read := make(chan []byte)
	go func() {
		rest, _ := io.ReadAll(pipe)
		read <- rest
	}()

	stop(t, a)
	var all buffer
	all.Write(first)
	all.Write(<-read)

	// One write of up to four lines may have been under way at the stop.
	if got := accountOf(t, "", all.lines()); len(got.offsets) != n || got.acks > n+4 || len(first) > 1<<17 {
		t.Errorf("got %d events for %d offsets, %d bytes before the stop; want %d offsets, at most 4 duplicates and 128 KiB",
			got.acks, len(got.offsets), len(first), n)
	}
}

// With required intents, a sink that blocks holds up clients before it would lose their lines.
func TestRequiredLosesNothingToABlockedSink(t *testing.T) {
	t.Parallel()
	v := newValve(t)
	a := opened(t, Config{
		StateDir:   t.TempDir(),
		Sinks:      []Sink{{Type: Writer, W: v}},
		Journal:    Journal{1 << 20, IntentsRequired},
		QueueBytes: 1 << 20,
	})

	forwarded := 0
	for o := accept(t, 0); forwarded < 5000 && intend(a, o) == nil; forwarded++ {
		a.Observe(o)
		if forwarded%20 == 0 {
			formatted(t, a)
		}
	}

	v.open()
	testkit.Eventually(t, "room for intents", func() bool { return intend(a, accept(t, 1)) == nil })
	stop(t, a)

	if got := accountOf(t, "writer", v.lines()); forwarded == 5000 || got.acks != forwarded || got.lost > 0 {
		t.Errorf("got %d forwarded, %d logged and %d lost; want fewer than 5000 forwarded, all of them logged",
			forwarded, got.acks, got.lost)
	}
}

// With required intents, clients are held up once lines have room only in memory, which a restart would lose.
func TestRequiredNeedsRoomOnDisk(t *testing.T) {
	t.Parallel()
	a := opened(t, Config{
		StateDir: t.TempDir(),
		Sinks:    []Sink{{Type: Writer, W: &disk{}}},
		Journal:  Journal{1 << 20, IntentsRequired},
	})
	defer giveUp(a)

	forwarded := 0
	for o := bulky(t, 0); forwarded < 5000 && intend(a, o) == nil; forwarded++ {
		a.Observe(o)
		o = bulky(t, 0)
		if forwarded%20 == 0 {
			formatted(t, a)
		}
	}

	if forwarded > 1000 { // the backlog has room for about 700 lines
		t.Errorf("forwarded requests: got %d, want at most 1000", forwarded)
	}
}

// A standard error that blocks, as it does when it shares the pipe of standard output, holds up nothing.
func TestBlockedReportsDelayNothing(t *testing.T) {
	t.Parallel()
	stderr, good := newValve(t), &buffer{}
	a := opened(t, Config{Sinks: []Sink{{Type: Writer, W: &disk{}}, {Type: Writer, W: good}}, OnError: func(error) {
		stderr.Write(nil)
	}})
	<-stderr.entered
	acknowledge(t, a, 0, 10)
	good.wait(t, 11)
	stderr.open()

	if err := giveUp(a); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
}

// TestCloseGivesUp: Close waits for a blocked sink only until its context ends.
func TestCloseGivesUp(t *testing.T) {
	t.Parallel()
	v := newValve(t)
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: v}}})
	<-v.entered
	a.Observe(accept(t, 0))
	ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()

	if err := a.Close(ctx); !errors.Is(err, ctx.Err()) {
		t.Errorf("Close: got %v, want the context's error", err)
	}
	if err := giveUp(a); !strings.Contains(err.Error(), "3 events not written, and lost") {
		t.Errorf("second Close: got %v, want an error about 3 lost events", err)
	}

	a.Observe(accept(t, 1))
	if s := a.Stats(); s.Dropped != 1 {
		t.Errorf("stats after an Observe that follows Close: got %+v, want 1 dropped", s)
	}
}
