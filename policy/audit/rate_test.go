package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// A backlog holds many times its size, across a kill, and leaves nothing behind.
func TestLongOutage(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	s, down := fakeCluster(t)
	down.Store(true)
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{s}, Journal: Journal{MaxBytes: 1 << 20}}
	const n = 6000 // ten times the room
	a := opened(t, cfg)
	acknowledge(t, a, 0, n/2)
	settle(t, a)
	cfg.StateDir = crashed(t, cfg.StateDir)
	giveUp(a)
	a = opened(t, cfg)
	acknowledge(t, a, n/2, n)
	down.Store(false)
	stop(t, a)

	if got := accountOf(t, s.String(), stored(t, s, a)); len(got.offsets) != n || len(got.gaps) > 0 {
		t.Errorf("offsets in the topic: got %d, want %d and no gap; %d lost", len(got.offsets), n, got.lost)
	}
	if left, _ := filepath.Glob(cfg.StateDir + "/audit/audit/compressed*"); left != nil {
		t.Errorf("compressed backlog: got %v, want it removed", left)
	}
}

func TestCopyUnsent(t *testing.T) {
	t.Parallel()
	s, down := fakeCluster(t)
	a := opened(t, Config{StateDir: t.TempDir(), Sinks: []Sink{s}, Journal: Journal{MaxBytes: 1 << 20}})
	acknowledge(t, a, 0, 10)
	testkit.Eventually(t, "the first lines in the topic", func() bool { return a.outputs[0].cursor.Waiting() == 0 })
	down.Store(true)
	acknowledge(t, a, 10, 1010)
	var out buffer
	a.CopyUnsent(&out)
	out.wait(t, 1000) // the kill may come before Close
	a.beginClosing()
	out.wait(t, 1001)
	giveUp(a)

	got := accountOf(t, "", out.lines())
	if got.acks != 1000 || len(got.offsets) != 1000 || got.offsets[9] != 0 || got.events[1000].Control.Kind != "stop" {
		t.Errorf("copy: got %d events for %d offsets, want 1000 each, without offset 9, and then stop",
			got.acks, len(got.offsets))
	}
}

func TestCopyThatHangsDoesNotHoldTheStop(t *testing.T) {
	t.Parallel()
	s, down := fakeCluster(t)
	down.Store(true)
	a := opened(t, Config{StateDir: t.TempDir(), Sinks: []Sink{s}, Ephemeral: true})
	a.CopyUnsent(newValve(t))
	if err := giveUp(a); !strings.Contains(fmt.Sprint(err), "lost with the pod") {
		t.Error(err)
	}
}

func TestMaxTotal(t *testing.T) {
	t.Parallel()
	const n, limit = 3000, 1 << 20
	for compress, keepsAll := range map[string]bool{"none": false, "zstd": true} {
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		a := opened(t, Config{
			Sinks: []Sink{{Type: File, Path: path, Rotate: &Rotate{MaxTotal: limit, Compress: compress}}},
		})
		acknowledge(t, a, 0, n)
		stop(t, a)

		files, _ := filepath.Glob(path + "*")
		var total int64
		for _, name := range files {
			info, _ := os.Stat(name)
			total += info.Size()
		}

		if total > limit || len(files) < 6 || keepsAll != (len(files) > 24) {
			t.Errorf("%s: got %d bytes in %d files, want at most %d in at least 6 files (more than 24: %v)",
				compress, total, len(files), limit, keepsAll)
		}
		if !keepsAll {
			kept := accountOf(t, "", fileLines(t, files...)).offsets
			if kept[n-1] == 0 || kept[event.Offset(n-len(kept))] == 0 {
				t.Error("other files than the oldest were removed")
			}
		}
	}
}

// Only requests that cannot have had an effect are limited, over however many connections they come.
func TestRateOfAFlood(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	const requests, partitions = 700, 8
	refusedWith := func(code int16) func(*policy.Outcome) {
		return func(o *policy.Outcome) { o.Reply.ErrorCode = code }
	}
	unanswered := func(o *policy.Outcome) { o.Reply.State = policy.Lost }
	eachRefused := func(o *policy.Outcome) {
		for i := range int32(partitions) {
			o.Reply.Partitions = append(o.Reply.Partitions, row(ordersID, i, 29))
		}
	}

	for name, c := range map[string]struct {
		answer                       func(*policy.Outcome)
		memberFirst, probed, limited bool
	}{
		"no rights on the group":                {answer: refusedWith(30), limited: true},
		"no rights on the topic":                {answer: eachRefused, limited: true},
		"no login, where members have one":      {answer: unanswered, memberFirst: true, limited: true},
		"no login, where brokers ask for one":   {answer: unanswered, probed: true, limited: true},
		"no answer, where no login is known of": {answer: unanswered},
		"an error after storing":                {answer: refusedWith(6), memberFirst: true},
		"one partition is accepted": {answer: func(o *policy.Outcome) {
			eachRefused(o)
			o.Reply.Partitions[3].ErrorCode = 0
		}},
		"an error after storing in one partition": {answer: func(o *policy.Outcome) {
			eachRefused(o)
			o.Reply.Partitions[3].ErrorCode = 6
		}},
		"a known delivery": {answer: func(o *policy.Outcome) {
			eachRefused(o)
			o.Request.Held = held(orders(0, batch(0, 0, 1)))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out buffer
			a := start(t, Config{Sinks: []Sink{{Type: Writer, W: &out}}, RequiresLogin: func() bool {
				return c.probed
			}, Digest: Digest{Every: time.Minute}})
			if c.memberFirst {
				a.Observe(accept(t, 1))
			}

			var parts []part
			for i := range int32(partitions) {
				parts = append(parts, orders(i, batch(0, 0, 1)))
			}

			for i := range requests {
				o := claimed(share(t, parts...))
				o.Request.Conn.ID = fmt.Sprint("flood-", i)
				o.Request.Principal = policy.Principal{}
				c.answer(o)
				a.Observe(o)
				if i%100 == 0 {
					settle(t, a)
				}
			}

			late := claimed(answered(share(t, parts...)))
			late.Request.Conn.ID = "logged in"
			late.Reply.ErrorCode = 122
			a.Observe(late)
			stop(t, a)

			var written, counted uint64
			lines := out.lines()
			for _, l := range lines {
				if strings.Contains(l, `"connection":"flood-`) {
					written++
				} else if e, _ := event.Parse([]byte(l)); e.Control != nil && e.Control.Kind == "suppressed" {
					counted += e.Control.LostEvents()
				}
			}

			if written+counted != requests*partitions || c.limited != (counted > 0) || a.Stats().Dropped > 0 ||
				a.Stats().HeadSeq != uint64(len(lines)) {
				t.Errorf("got %d written and %d suppressed, %+v; want %d in all, suppression=%v, and none dropped",
					written, counted, a.Stats(), requests*partitions, c.limited)
			}
			if !slices.ContainsFunc(lines, func(l string) bool { return strings.Contains(l, `"logged in"`) }) {
				t.Error("the flood hides the request of an authenticated client")
			}
		})
	}
}

// A gap would keep the groups that a flood names from being ok.
func TestFloodThatFillsTheQueueIsNoGap(t *testing.T) {
	t.Parallel()
	var out buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &out}}, QueueBytes: 1 << 20})
	junk := flood(t, 1, 5000)
	for range 300 {
		a.Observe(junk)
	}

	resume()
	stop(t, a)
	if log := out.String(); strings.Contains(log, `"kind":"gap"`) || !strings.Contains(log, `"kind":"suppressed"`) {
		t.Errorf("want a suppressed event and no gap in the log; stats: %+v", a.Stats())
	}
}
