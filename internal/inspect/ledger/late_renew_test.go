package ledger

import (
	"bytes"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// lostBy returns whether the ledger and the story call a record lost.
func lostBy(events []*story.Event, offset int64) (byLedger, byStory bool) {
	a := New(Options{KeepRecords: true})
	for _, e := range events {
		a.Add(e)
	}
	byLedger = slices.ContainsFunc(a.Records(OutcomeLost, ExternalFacts{}), func(r Range) bool {
		return r.First <= offset && offset <= r.Last
	})
	state := story.Build(offset, events, story.Log{End: events[len(events)-1].At()})[0].State
	return byLedger, state == story.Archived || state == story.Rejected
}

// In this recorded audit log, the broker reports no error for the Renew and the Accept of a record that it has
// archived.
func TestRecordedLateRenew(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/late-renew.jsonl")
	if err != nil {
		t.Fatal(err)
	}

	var events []*story.Event
	for line := range bytes.Lines(text) {
		e, err := story.Parse(line)
		if err != nil {
			t.Fatal(err)
		}
		events = append(events, e)
	}

	for offset := range int64(10) {
		want := offset == 5 || offset == 6 || offset == 8
		if byLedger, byStory := lostBy(events, offset); byLedger != want || byStory != want {
			t.Errorf("offset %d is lost by the ledger: %v, and by its story: %v; want %v",
				offset, byLedger, byStory, want)
		}
	}
}

// lateRenewHistory lets a lock expire, another member settle the record, and the first member go on as if it still held
// it.
func lateRenewHistory(rng *rand.Rand) (l *logtest.Log, lost bool) {
	const lock, noticedAfter = 10, 2
	pick := func(choices ...string) string { return choices[rng.IntN(len(choices))] }
	l = &logtest.Log{Lock: lock, Limit: 2 + rng.IntN(3)}
	late, peer := l.Member("pod-a"), l.Member(pick("pod-a", "pod-b"))
	peer.ID = "peer"
	d := late.Deliver(1, 0, 0, 1)
	d.Renew(20 * rng.Float64())

	at := d.Until + 0.1
	step := func() float64 {
		at += 0.1 + 0.4*rng.Float64()
		return at
	}

	end := "release"
	for count := 2; count <= l.Limit && end == "release"; count++ {
		end = pick("accept", "reject", "release", "release")
		peer.Deliver(step(), 0, 0, count).Ack(step(), end)
	}

	if step() > d.Until+noticedAfter {
		d.Expire()
	}

	for range 1 + rng.IntN(3) {
		d.Ack(at, "renew")
		d.Until = at + lock // as the proxy logs it
		at += 8 * rng.Float64()
	}

	if last := pick("accept", "reject", "release", ""); last != "" {
		d.Ack(step(), last)
	} else {
		d.Expire()
	}

	late.Deliver(100, 1, 1, 1).Ack(101, "accept")
	peer.Deliver(102, 2, 2, 1).Ack(103, "accept")
	return l, end != "accept"
}

func TestLateRenewRevivesNothing(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Rounds(500, 100)) {
		l, want := lateRenewHistory(rand.New(rand.NewPCG(seed, 1)))
		if byLedger, byStory := lostBy(parse(t, l), 0); byLedger != want || byStory != want {
			t.Fatalf("seed %d: the record is lost by the ledger: %v, and by its story: %v; want %v:\n%s",
				seed, byLedger, byStory, want, l)
		}
	}
}
