package audit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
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

// intend journals an outcome as the proxy does: before it has its response.
func intend(a *Auditor, o *policy.Outcome) error {
	reply := o.Reply
	defer func() { o.Reply = reply }()
	o.Reply = policy.Reply{}
	return a.Intend(o)
}

// crashed returns a copy of a state directory, as kill -9 would leave it.
func crashed(t *testing.T, dir string) string {
	t.Helper()
	for { // a file may vanish meanwhile
		after := t.TempDir()
		if err := os.CopyFS(after, os.DirFS(dir)); err == nil {
			return after
		} else if !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}
}

// recovered returns the events that a start in a state directory recovers.
func recovered(t *testing.T, dir string) (events []*event.Event) {
	t.Helper()
	var out buffer
	stop(t, opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: &out}}}))

	for i, line := range out.lines() {
		e, err := event.Parse([]byte(line))
		if err != nil || e.Stream.Seq != uint64(i+1) || len(line) >= maxLine {
			t.Fatalf("line %d is invalid, misnumbered or too long: %v: %s", i+1, err, line)
		}
		if e.RecoveredFrom != "" {
			events = append(events, e)
		}
	}
	return events
}

func TestOpenIntentsBecomeLines(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: io.Discard}}})
	defer stop(t, a)

	done, long := share(t, orders(0, randomAlternating(900))), share(t, orders(1, randomAlternating(700)))
	intend(a, done)
	intend(a, accept(t, 7))
	a.Observe(done)
	settle(t, a)
	intend(a, long) // it takes the blocks of done

	dir = crashed(t, dir)

	records := map[int32]event.Offset{}
	for _, e := range recovered(t, dir) {
		records[e.Target.Partition] += e.Ack.Records
		if e.Verdict.State != "unknown" || e.Verdict.Reason != "proxy_killed" || e.RecoveredFrom != a.streamID ||
			len(e.Ack.Delivery) == 0 {
			t.Errorf("recovered event: got %+v, want verdict unknown with proxy_killed, its origin and its delivery", e)
		}
	}

	if records[0] != 1 || records[1] != 700 {
		t.Errorf("recovered records by partition: got %v, want 1 and 700", records)
	}
	if again := recovered(t, dir); len(again) > 0 {
		t.Errorf("%d lines were recovered twice", len(again))
	}
}

func TestNothingIsJournalled(t *testing.T) {
	t.Parallel()
	for _, cfg := range []Config{
		{Sinks: []Sink{{Type: None}}},
		{Sinks: []Sink{{Type: Writer, W: io.Discard}}, Journal: Journal{Intents: IntentsOff}},
	} {
		cfg.StateDir, cfg.Digest.Every = t.TempDir(), time.Minute
		// by a real clock, the sink of a busy machine falls behind, and gets a backlog
		synctest.Test(t, func(t *testing.T) {
			a := opened(t, cfg)
			intend(a, accept(t, 1))
			stop(t, a)
		})
		if files, _ := os.ReadDir(cfg.StateDir); len(files) > 0 {
			t.Errorf("sinks %v: got state files %v, want none", cfg.Sinks, files)
		}
	}
}

func TestNewerJournalIsLeftAlone(t *testing.T) {
	t.Parallel()
	var said error
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}, OnError: func(err error) {
		said = err
	}}
	dir := filepath.Join(cfg.StateDir, "audit", "audit")
	os.MkdirAll(dir, 0o700)
	os.WriteFile(filepath.Join(dir, "version"), []byte("2\n"), 0o600)
	stop(t, opened(t, cfg))
	cfg.Journal.Intents = IntentsRequired

	_, refused := New(cfg)
	if files, _ := os.ReadDir(dir); len(files) != 1 || refused == nil || said == nil ||
		!strings.Contains(said.Error(), `version "2"`) {
		t.Errorf("got files %v, best_effort report %v, required error %v; want 1 file, a report of version 2, and an error",
			files, said, refused)
	}
}

func TestTwoProxiesShareAStateDir(t *testing.T) {
	t.Parallel()
	cfg := Config{
		StateDir: t.TempDir(),
		Sinks:    []Sink{{Type: Writer, W: io.Discard}},
		Journal:  Journal{Intents: IntentsRequired},
	}

	a := opened(t, cfg)
	defer stop(t, a)

	intend(a, accept(t, 1))
	stop(t, opened(t, cfg))
	if n := len(recovered(t, crashed(t, cfg.StateDir))); n != 1 {
		t.Errorf("open intents of the first proxy: got %d, want 1", n)
	}
}

// Every kind of event is recovered as it would have been written, although the next run knows no topic and no limit
// yet. A crash during the recovery changes nothing.
func TestRecoveredLinesAreTrue(t *testing.T) {
	t.Parallel()
	var out buffer
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: &out}}, DeliveryLimit: 3}
	a, resume := startStalled(t, cfg)
	refused := answered(share(t, orders(0, batch(1, 1, 1))), row(ordersID, 0, 121))
	released := answered(share(t, orders(0, batch(2, 2, 2))), row(ordersID, 0, 0))
	released.Request.Held[0].Acquired[0].DeliveryCount = 3

	twoTopics := share(t, part{otherID, 0, []codec.AckBatch{batch(3, 3, 1)}}, orders(0, batch(3, 3, 1)))
	answered(twoTopics, row(otherID, 0, 0), row(ordersID, 0, 0))

	for _, o := range []*policy.Outcome{accept(t, 0), refused, released, twoTopics, both(four(t, 0))} {
		intend(a, o)
		a.Observe(o)
	}

	d := delivery(acquired(0, 9, 3))
	d.Topic = "orders.v1"
	a.Delivered(&d)
	a.Lapsed(&policy.Lapse{Delivery: d})
	a.Control("chaos_off", Field{"scenario", "s"})
	cfg.StateDir = crashed(t, cfg.StateDir)
	resume()
	stop(t, a)

	var second, third buffer
	cfg.Instance, cfg.DeliveryLimit, cfg.Sinks[0].W = "next", 0, &second
	b, resume := startStalled(t, cfg) // it stalls at the first recovered record
	cfg.StateDir = crashed(t, cfg.StateDir)
	resume()
	stop(t, b)
	cfg.Instance, cfg.Version, cfg.Sinks[0].W = "orders-7d9f", "1.4.0", &third

	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	stop(t, c)

	bodies := func(lines []string, suffix string) (all []string) {
		for _, l := range lines[1 : len(lines)-1] {
			_, body, _ := strings.Cut(l, `,"time":`)
			if !strings.Contains(body, stallGroup) {
				all = append(all, strings.TrimSuffix(body, suffix))
			}
		}
		return all
	}

	want, got := bodies(out.lines(), "}"), bodies(third.lines(), `,"recovered_from":"`+a.streamID+`"}`)
	if len(want) != 11 || !slices.Equal(got, want) {
		t.Errorf("recovered\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestClaimsLeaveRoomForOthers(t *testing.T) {
	t.Parallel()
	a := opened(t, Config{
		StateDir: t.TempDir(),
		Sinks:    []Sink{{Type: Writer, W: io.Discard}},
		Journal:  Journal{1 << 20, IntentsRequired},
	})
	defer stop(t, a)

	fit := func(o *policy.Outcome, conn string) bool {
		o.Request.Conn.ID = conn
		return intend(a, o) == nil
	}

	claims, own := 0, 0
	for i := range 1000 {
		if fit(claimed(accept(t, 1)), fmt.Sprint("claims-", i/5)) {
			claims++
		}
	}

	for fit(accept(t, 1), "member") { // one member takes all that it may
		own++
	}

	if !fit(accept(t, 2), "other") || claims != 239 || own < 150 { // an intent takes 512 bytes of 239 KiB
		t.Errorf("%d unconfirmed and %d confirmed intents fit, want 239, at least 150, and space for another member",
			claims, own)
	}
}

// An acknowledgement that was forwarded without an intent has its line, or after a crash its count.
func TestWhatDoesNotFitIsCounted(t *testing.T) {
	t.Parallel()
	var out buffer
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: &out}}, Journal: Journal{MaxBytes: 1 << 20}}

	a := opened(t, cfg)
	const n = 1000
	var waiting []*policy.Outcome
	for i := range int64(n) {
		waiting = append(waiting, accept(t, i))
		intend(a, waiting[i])
	}

	early := crashed(t, cfg.StateDir)
	for _, o := range waiting {
		a.Observe(o)
	}

	stop(t, a)
	if got := accountOf(t, "", out.lines()); got.acks != n || len(recovered(t, cfg.StateDir)) > 0 {
		t.Errorf("without a crash: got %d events, want %d and none recovered", got.acks, n)
	}

	var after buffer
	stop(t, opened(t, Config{StateDir: early, Sinks: []Sink{{Type: Writer, W: &after}}}))
	if got := accountOf(t, "", after.lines()); got.acks+got.lost != n || len(got.gaps) != 1 ||
		got.gaps[0].Reason != "journal_full" {
		t.Errorf("got %d events and %d lost, want %d in all and one journal_full gap; gaps: %+v",
			got.acks, got.lost, n, got.gaps)
	}
}

// A power cut can leave zeros in any file.
func TestZeroedJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := opened(t, Config{
		StateDir: dir,
		Sinks:    []Sink{{Type: Writer, W: io.Discard}},
		Digest:   Digest{Every: time.Minute},
	})
	defer stop(t, a)

	settle(t, a)
	intend(a, accept(t, 1))
	for name, intents := range map[string]int{"version": 1, "head": 1, "records": 0} {
		var said reports
		var out buffer
		cfg := Config{
			StateDir: crashed(t, dir),
			Sinks:    []Sink{{Type: Writer, W: &out}},
			Digest:   Digest{Every: time.Minute},
			Journal:  Journal{Intents: IntentsRequired},
			OnError:  said.add,
		}

		path := filepath.Join(cfg.StateDir, "audit", "audit", name)
		text, _ := os.ReadFile(path)
		os.WriteFile(path, make([]byte, len(text)), 0o600)
		stop(t, opened(t, cfg))

		if got := accountOf(t, "", out.lines()); got.acks != intents ||
			name != "head" && !strings.Contains(said.String(), "power cut") {
			t.Errorf("%s: got %d events and reports %s, want %d and, except for head, a report of a power cut",
				name, got.acks, &said, intents)
		}
	}
}

// The journal is written again, with its open intents and its backlog, whatever somebody does to its files.
func TestJournalIsRepaired(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(state, journal string) error{
		"state.dir is removed": func(state, _ string) error {
			return os.Rename(state, filepath.Join(t.TempDir(), "gone"))
		},
		"records is removed": func(_, journal string) error { return os.Remove(journal + "/records") },
		"records is cut":     func(_, journal string) error { return os.Truncate(journal+"/records", 0) },
		"records is replaced": func(_, journal string) error {
			return errors.Join(os.WriteFile(journal+"/other", []byte("text"), 0o600),
				os.Rename(journal+"/other", journal+"/records"))
		},
		"the backlog is removed": func(_, journal string) error {
			return os.Rename(journal+"/writer-0", filepath.Join(t.TempDir(), "gone"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var said reports
			v := newValve(t)
			cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: v}}, OnError: said.add}
			journal := filepath.Join(cfg.StateDir, "audit", "audit")
			a := opened(t, cfg)
			defer giveUp(a)

			a.Observe(accept(t, 1))
			intend(a, accept(t, 2))
			testkit.Eventually(t, "a line in the backlog", func() bool {
				segments, _ := filepath.Glob(journal + "/writer-0/*.jsonl")
				return a.Stats().QueuedBytes == 0 && len(segments) > 0
			})

			if err := damage(cfg.StateDir, journal); err != nil {
				t.Fatal(err)
			}

			intend(a, accept(t, 3))
			said.wait(t, "written again")
			if name == "state.dir is removed" {
				said.wait(t, "they were written again")
			}

			var out buffer
			stop(t, opened(t, Config{StateDir: crashed(t, cfg.StateDir), Sinks: []Sink{{Type: Writer, W: &out}}}))
			if got := accountOf(t, "", out.lines()); len(got.offsets) != 3 {
				t.Errorf("offsets after a crash: got %v, want 3; reports: %s", got.offsets, &said)
			}

			other := opened(t, Config{StateDir: cfg.StateDir, Sinks: []Sink{{Type: Writer, W: io.Discard}}})
			defer stop(t, other)

			if path := other.storage.dir.Path(""); path != journal+".1" {
				t.Errorf("journal of a second process: got %s, want %s.1", path, journal)
			}
		})
	}
}

// A journal that cannot be created at the start is created once that is possible.
func TestJournalIsOpenedLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said reports
		cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}, OnError: said.add}
		obstacle := filepath.Join(cfg.StateDir, "audit")
		os.WriteFile(obstacle, nil, 0o600)
		a := opened(t, cfg)
		defer stop(t, a)

		said.wait(t, "without a journal")
		os.Remove(obstacle)
		said.wait(t, "written again")
		intend(a, accept(t, 1))

		if n := len(recovered(t, crashed(t, cfg.StateDir))); n != 1 {
			t.Errorf("recovered events: got %d, want 1", n)
		}
	})
}

// A process that starts while its predecessor drains gets the second journal. Its successor must find that one.
func TestUnfinishedJournalComesFirst(t *testing.T) {
	t.Parallel()
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: io.Discard}}}
	first, second := opened(t, cfg), opened(t, cfg)
	intend(second, accept(t, 1))
	stop(t, first)
	stop(t, second)
	if n := len(recovered(t, cfg.StateDir)); n != 1 {
		t.Errorf("recovered events: got %d, want 1", n)
	}
}
