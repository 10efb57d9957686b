package audit

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

func opened(t testing.TB, cfg Config) *Auditor {
	t.Helper()
	cfg.TopicName = topicName
	a, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func accept(t testing.TB, offset int64) *policy.Outcome {
	return answered(share(t, orders(0, batch(offset, offset, 1))), row(ordersID, 0, 0))
}

// intend journals an outcome as the proxy does: before it has its answer.
func intend(a *Auditor, o *policy.Outcome) error {
	reply := o.Reply
	defer func() { o.Reply = reply }()
	o.Reply = policy.Reply{}
	return a.Intend(o)
}

// crashed returns a copy of a state directory, as kill -9 would leave it.
func crashed(t *testing.T, dir string) string {
	t.Helper()
	after := t.TempDir()
	if err := os.CopyFS(after, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return after
}

// recovered returns the events that a start in a state directory recovers.
func recovered(t *testing.T, dir string) (events []*Event) {
	t.Helper()
	var out buffer
	stop(t, opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: &out}}}))
	for i, line := range out.lines() {
		e, err := ParseLine([]byte(line))
		if err != nil || e.Stream.Seq != uint64(i+1) || len(line) >= maxLine {
			t.Fatalf("line %d: %v: %s", i+1, err, line)
		}
		if e.RecoveredFrom != "" {
			events = append(events, e)
		}
	}
	return events
}

func TestOpenIntentsBecomeLines(t *testing.T) {
	dir := t.TempDir()
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: io.Discard}}})
	defer stop(t, a)
	done, long := share(t, orders(0, randomAlternating(900))), share(t, orders(1, randomAlternating(700)))
	intend(a, done)
	intend(a, accept(t, 7))
	a.Observe(done)
	settle(t, a)
	intend(a, long) // it takes the slots of done
	dir = crashed(t, dir)

	records := map[int32]Offset{}
	for _, e := range recovered(t, dir) {
		records[e.Target.Partition] += e.Ack.Records
		if e.Verdict.State != "unknown" || e.Verdict.Reason != "proxy_killed" || e.RecoveredFrom != a.stream || len(e.Ack.Delivery) == 0 {
			t.Errorf("%+v", e)
		}
	}
	if records[0] != 1 || records[1] != 700 {
		t.Errorf("recovered records by partition: %v", records)
	}
	if again := recovered(t, dir); len(again) > 0 {
		t.Errorf("%d lines were recovered twice", len(again))
	}
}

func TestIntentStaysWhileItsLineIsInMemory(t *testing.T) {
	dir, d := t.TempDir(), &disk{}
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: d}}})
	o := accept(t, 7)
	intend(a, o)
	a.Observe(o)
	settle(t, a)
	if n := len(recovered(t, crashed(t, dir))); n != 1 {
		t.Errorf("%d lines after a crash with a full disk", n)
	}
	d.make(-1)
	stop(t, a)
	if n := len(recovered(t, dir)); n != 0 {
		t.Errorf("%d lines after the disk had room", n)
	}
}

func TestClaimsLeaveRoomForOthers(t *testing.T) {
	a := opened(t, Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}, Journal: Journal{1 << 20, IntentsRequired}})
	defer stop(t, a)
	refused := 0
	for i := range 1000 {
		o := claimed(accept(t, 1))
		if o.Request.Conn.ID = strings.Repeat("c", 1+i/5); intend(a, o) != nil {
			refused++
		}
	}
	for intend(a, accept(t, 1)) == nil { // one member takes all that it may
	}
	other := accept(t, 2)
	other.Request.Conn.ID = "other"
	if err := intend(a, other); err != nil || refused != 1000-64 {
		t.Errorf("%d claims were refused, and a member got: %v", refused, err)
	}
}

func TestNothingIsJournalled(t *testing.T) {
	for _, cfg := range []Config{{Sinks: []Sink{{Type: None}}}, {Sinks: []Sink{{Type: Writer, W: io.Discard}}, Journal: Journal{Intents: IntentsOff}}} {
		cfg.StateDir, cfg.Digest.Every = t.TempDir(), time.Minute
		a := opened(t, cfg)
		intend(a, accept(t, 1))
		stop(t, a)
		if files, _ := os.ReadDir(cfg.StateDir); len(files) > 0 {
			t.Errorf("%v: %v", cfg.Sinks, files)
		}
	}
}

func TestNewerJournalIsLeftAlone(t *testing.T) {
	var said error
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}, OnError: func(err error) { said = err }}
	dir := filepath.Join(cfg.StateDir, "audit", "audit")
	os.MkdirAll(dir, 0o700)
	os.WriteFile(filepath.Join(dir, "version"), []byte("2\n"), 0o600)
	stop(t, opened(t, cfg))
	cfg.Journal.Intents = IntentsRequired
	_, refused := New(cfg)
	if files, _ := os.ReadDir(dir); len(files) != 1 || refused == nil || said == nil || !strings.Contains(said.Error(), `version "2"`) {
		t.Errorf("files %v; best_effort: %v; required: %v", files, said, refused)
	}
}

func TestTwoProxiesShareAStateDir(t *testing.T) {
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}, Journal: Journal{Intents: IntentsRequired}}
	a := opened(t, cfg)
	defer stop(t, a)
	intend(a, accept(t, 1))
	stop(t, opened(t, cfg))
	if n := len(recovered(t, crashed(t, cfg.StateDir))); n != 1 {
		t.Errorf("the first proxy has %d open intents", n)
	}
}

type blocked struct {
	buffer
	open chan struct{}
}

func (b *blocked) Write(p []byte) (int, error) {
	<-b.open
	return b.buffer.Write(p)
}

func TestBlockedSinkDelaysNoOther(t *testing.T) {
	slow, good := &blocked{open: make(chan struct{})}, &buffer{}
	a := opened(t, Config{Sinks: []Sink{{Type: Writer, W: slow}, {Type: Writer, W: good}}})
	for i := range int64(3000) {
		a.Observe(accept(t, i))
	}
	good.wait(t, 3001)
	close(slow.open)
	stop(t, a)
	if !slices.Equal(slow.lines(), good.lines()) {
		t.Errorf("the slow sink has %d lines, the other %d", len(slow.lines()), len(good.lines()))
	}
}

func TestRotationByAge(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	expired := path + "-2020-01-01T00-00-00.000-size.gz"
	cfg := Config{Sinks: []Sink{{Type: File, Path: path, Rotate: &Rotate{Every: 24 * time.Hour, MaxAge: time.Hour, Compress: "gzip"}}}}
	os.WriteFile(expired, nil, 0o600)
	os.WriteFile(path, []byte("from an earlier day\n"), 0o600)
	os.Chtimes(path, time.Time{}, time.Now().Add(-25*time.Hour))
	stop(t, opened(t, cfg))
	if old, _ := filepath.Glob(path + "-*"); len(old) != 1 || !strings.HasSuffix(old[0], "-time.gz") {
		t.Errorf("old files: %v", old)
	}
}
