package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestParseSink(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]Sink{
		"stdout": {Type: Stdout}, "none": {Type: None}, "file:/var/log/a.log": {Type: File, Path: "/var/log/a.log"},
		"file:a:b": {Type: File, Path: "a:b"},
	} {
		var got Sink
		if err := got.UnmarshalText([]byte(in)); err != nil || got != want || got.String() != in {
			t.Errorf("UnmarshalText(%s): got %+v, %v; want %+v", in, got, err, want)
		}
	}

	for _, in := range []string{"", "file", "file:", "stdout:", "none:x", "kafka", "writer", "/var/log/a.log"} {
		var got Sink
		if err := got.UnmarshalText([]byte(in)); err == nil ||
			!strings.Contains(err.Error(), "write stdout, file:PATH, kafka:TOPIC or none") {
			t.Errorf("UnmarshalText(%q): got %+v, %v; want an error that lists the valid forms", in, got, err)
		}
	}
}

func TestCheckSinks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		sinks []Sink
		want  []string // texts in the error; nil: no error
	}{
		{nil, nil},
		{[]Sink{{Type: None}}, nil},
		{[]Sink{{Type: Stdout}, {Type: File, Path: "a"}, {Type: File, Path: "b"}}, nil},
		{[]Sink{{Type: File, Path: "a"}, {Type: File, Path: "./x/../a"}}, []string{"two sinks write to"}},
		{[]Sink{{Type: Stdout}, {Type: Stdout}}, []string{"two sinks write to"}},
		{
			[]Sink{{Type: None}, {Type: File}, {Type: "kafka"}, {Type: Writer}},
			[]string{"cannot be combined", "no path", "no topic", "no writer"},
		},
	} {
		err := CheckSinks(c.sinks)
		if (err == nil) != (c.want == nil) {
			t.Errorf("CheckSinks(%v): got %v, want errors %q", c.sinks, err, c.want)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("CheckSinks(%v): got %v, want it to contain %q", c.sinks, err, w)
			}
		}
	}
}

// TestFile: a file is created with mode 0640, appended to, and complete after Close.
func TestFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.log")
	for round := range 2 {
		a := start(t, Config{Sinks: []Sink{{Type: File, Path: path}}})
		for range 10 {
			a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)))
		}

		stop(t, a)
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := bytes.Count(b, []byte("\n")), 12*(round+1); got != want {
			t.Errorf("round %d: %d lines, want %d", round, got, want)
		}
	}

	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}

	// the umask may remove some permissions
	if m := info.Mode().Perm(); runtime.GOOS != "windows" && (m&^0o640 != 0 || m&0o600 != 0o600) {
		t.Errorf("file mode: got %v, want 0640 or 0600", m)
	}
}

// TestOneWriter: a file can have only one writer, even under different names. After Close it can be used again.
func TestOneWriter(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, link := filepath.Join(dir, "audit.log"), filepath.Join(dir, "link.log")
	a := start(t, Config{Sinks: []Sink{{Type: File, Path: path}}})

	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	if _, err := New(Config{Sinks: []Sink{{Type: File, Path: link}}}); err == nil ||
		!strings.Contains(err.Error(), "two writers") {
		t.Errorf("second writer: got %v, want an error about two writers", err)
	}

	stop(t, a)
	stop(t, start(t, Config{Sinks: []Sink{{Type: File, Path: link}}}))
}

// TestNewClosesSinks: if one sink cannot be opened, the others are closed again.
func TestNewClosesSinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	good := Sink{Type: File, Path: filepath.Join(dir, "audit.log")}
	_, err := New(Config{Sinks: []Sink{good, {Type: File, Path: filepath.Join(dir, "no", "dir.log")}}})
	if !errors.Is(err, os.ErrNotExist) {
		t.Errorf("New: got %v, want os.ErrNotExist", err)
	}
	stop(t, start(t, Config{Sinks: []Sink{good}}))
}

// disk is a sink that fails when it is full.
type disk struct {
	buffer
	room   sync.Mutex
	free   int // free bytes; -1: unlimited
	writes [][]byte
}

func (d *disk) Write(p []byte) (int, error) {
	d.room.Lock()
	defer d.room.Unlock()

	n := len(p)
	if d.free >= 0 {
		n = min(n, d.free)
		d.free -= n
	}

	d.writes = append(d.writes, bytes.Clone(p))
	d.buffer.Write(p[:n])
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func (d *disk) make(room int) {
	d.room.Lock()
	defer d.room.Unlock()
	d.free = room
}

// TestReopen: after Reopen, lines go to a new file if the old one was renamed. They stay in the same file if it was
// not, or if no new file can be created. No line is lost or cut.
func TestReopen(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "log")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}

	path, moved, last := filepath.Join(dir, "audit.log"), filepath.Join(dir, "audit.log.1"),
		filepath.Join(dir, "audit.log.2")
	other := &buffer{}
	reports := make(chan error, 10)
	a := start(t, Config{Sinks: []Sink{{Type: File, Path: path}, {Type: Writer, W: other}}, OnError: func(err error) {
		reports <- err
	}})
	n := 1 // the start event
	observe := func() {
		for range 1000 {
			a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)))
		}
		n += 1000
	}

	rename := func(from, to string) {
		if err := os.Rename(from, to); err != nil {
			t.Error(err)
		}
	}

	observe()
	a.Reopen() // no file was renamed
	observe()
	settle(t, a)
	rename(path, moved)
	observe()
	settle(t, a)
	a.Reopen()
	observe()
	settle(t, a)
	rename(path, last)
	rename(dir, dir+".gone")
	a.Reopen()
	observe()
	stop(t, a)

	if err := <-reports; !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), path) {
		t.Error(err)
	}

	next := uint64(1)
	for file, want := range map[string]int{moved: 3001, last: 2001} {
		b, err := os.ReadFile(strings.Replace(file, dir, dir+".gone", 1))
		if err != nil {
			t.Fatal(err)
		}

		lines := strings.SplitAfter(strings.TrimSuffix(string(b), "\n"), "\n")
		if len(lines) != want {
			t.Errorf("%s: %d lines, want %d", file, len(lines), want)
		}

		for i, l := range lines {
			e, err := event.Parse([]byte(strings.TrimSuffix(l, "\n")))
			if err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				next = e.Stream.Seq
			}
			if e.Stream.Seq != next {
				t.Fatalf("%s: number %d, want %d", file, e.Stream.Seq, next)
			}
			next++
		}
	}

	if got := len(other.lines()); got != n+1 {
		t.Errorf("the other sink has %d lines, want %d", got, n+1)
	}
}

// TestTornFile: if an earlier process has left an incomplete line, only that line is lost.
func TestTornFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path, moved := filepath.Join(dir, "audit.log"), filepath.Join(dir, "audit.log.1")
	const torn = `{"v":1,"type":"share.ack","id":"01K`
	tear := func() {
		if err := os.WriteFile(path, []byte(torn), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	observe := func(a *Auditor) { a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0))) }
	tear()
	a := start(t, Config{Sinks: []Sink{{Type: File, Path: path}}})
	observe(a)
	settle(t, a)

	if err := os.Rename(path, moved); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path+".new", []byte(torn), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}

	a.Reopen()
	observe(a)
	stop(t, a)

	for file, want := range map[string][]string{
		moved: {torn, "start", "share.ack"},
		path:  {torn, "share.ack", "stop"},
	} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, l := range strings.Split(strings.TrimSuffix(string(b), "\n"), "\n") {
			e, err := event.Parse([]byte(l))
			switch {
			case err != nil:
				got = append(got, l)
			case e.Control != nil:
				got = append(got, e.Control.Kind)
			default:
				got = append(got, e.Type)
			}
		}

		if !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", file, got, want)
		}
	}
}

// TestDiskFull: when there is room again, the incomplete line is finished, and the waiting lines follow. For lines that
// could not wait there is a gap event, which names the sink and their numbers. The other sink has all lines.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	d, good := &disk{free: 700}, &buffer{}
	var mu sync.Mutex
	var reports []error
	a := begin(t, Config{
		Sinks: []Sink{{Type: Writer, W: d}, {Type: Writer, W: good}}, QueueBytes: 4 << 20,
		OnError: func(err error) { mu.Lock(); defer mu.Unlock(); reports = append(reports, err) },
	}, testHooks{now: time.Now, random: fixed().random})

	const n = 3000
	began := time.Now()
	for i := range n {
		o := answered(share(t, orders(0, batch(int64(i), int64(i), 1))), row(ordersID, 0, 0))
		o.Request.GroupID = fmt.Appendf(nil, "group-%d", i%40)
		a.Observe(o)
		if i%500 == 0 { // the good sink has as little room
			good.wait(t, i+2)
		}
	}

	good.wait(t, n+1)
	settle(t, a)
	if s := a.Stats(); s.Held == 0 || s.Dropped == 0 || s.Written+s.Held+s.Dropped != n+1 {
		t.Errorf("stats while the disk is full: got %+v, want held and dropped events, and %d in all", s, n+1)
	}

	d.make(-1)
	good.wait(t, n+2) // until the gap event is written
	stop(t, a)

	if got := len(good.lines()); got != n+3 {
		t.Errorf("lines in the working sink: got %d, want %d", got, n+3)
	}

	next, acks, gaps, lost := uint64(1), uint64(0), 0, uint64(0)
	for _, l := range d.lines() {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatalf("a torn line: %v", err)
		}

		if c := e.Control; c != nil && c.Kind == "gap" {
			gaps++
			lost = c.Lost["share.ack"]
			if c.Reason != "sink_error" || c.Sink != "writer" || c.FirstSeq != next || lost != c.LastSeq-c.FirstSeq+1 ||
				!c.GroupsTruncated {
				t.Errorf("gap after line %d: got %s, want a sink_error of writer for the lines that follow, with truncated groups",
					next-1, l)
			}
			next = c.LastSeq + 1
		}

		if e.Type == "share.ack" {
			acks++
		}
		if e.Stream.Seq != next {
			t.Fatalf("number %d, want %d", e.Stream.Seq, next)
		}
		next++
	}

	if gaps != 1 || acks+lost != n {
		t.Errorf("got %d gaps, %d written and %d lost; want 1 gap and %d events in all", gaps, acks, lost, n)
	}

	for i, w := range d.writes {
		if w[len(w)-1] != '\n' {
			t.Errorf("write %d does not end on a line end", i)
		}
	}

	reminders := int(time.Since(began) / (10 * time.Second)) // the failure is reported again while it lasts
	if len(reports) < 2 || len(reports) > 2+reminders || !errors.Is(reports[0], syscall.ENOSPC) ||
		strings.Contains(reports[0].Error(), "(0 bytes") {
		t.Fatalf("reports: %v; want the full disk, at most %d reminders, and the recovery", reports, reminders)
	}

	recovery := reports[len(reports)-1]
	if !errors.Is(recovery, ErrHandled) || !strings.Contains(recovery.Error(),
		fmt.Sprintf("works again, and its backlog is empty (%d events lost", lost)) {
		t.Errorf("last report: got %v, want a handled recovery with %d events lost", recovery, lost)
	}
}

// TestDiskStaysFull: the error from Close says what was not written.
func TestDiskStaysFull(t *testing.T) {
	t.Parallel()
	d := &disk{free: 100}
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: d}}})
	a.Observe(share(t, orders(0, batch(0, 0, 1))))
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()

	if err := a.Close(ctx); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "3 events not written") {
		t.Errorf("Close: got %v, want ENOSPC with 3 events not written", err)
	}
	if s := a.Stats(); s.Written != 0 || s.Held != 3 {
		t.Errorf("stats: got %+v, want 0 written and 3 held", s)
	}
}

// TestWholeLines: every write ends with a line end, so a program that follows the file never sees a part of a line.
func TestWholeLines(t *testing.T) {
	t.Parallel()
	d := &disk{free: -1}
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: d}}})
	for i := range int64(2000) {
		a.Observe(share(t, orders(0, batch(i, i, 1))))
	}

	var many []policy.PartitionResult
	long := share(t, orders(0, randomAlternating(30000)))
	a.Observe(answered(long, many...))
	stop(t, a)

	for i, w := range d.writes {
		if w[len(w)-1] != '\n' || len(w) > 256<<10 {
			t.Errorf("write %d has %d bytes and ends in %q, want whole lines of at most 256 KiB",
				i, len(w), w[len(w)-1])
		}
	}
}

// A writer can be set in front of standard output, and gets everything that would go there.
func TestStdoutBehindAWriter(t *testing.T) {
	t.Parallel()
	var b buffer
	stop(t, start(t, Config{Sinks: []Sink{{Type: Stdout, W: &b}}}))
	if lines := b.lines(); len(lines) != 2 || !strings.Contains(lines[0], `"sinks":["stdout"]`) {
		t.Errorf("lines: got %q, want 2, the first naming the sink stdout", lines)
	}
}
