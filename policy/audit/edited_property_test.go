package audit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// randomDecision returns a random decision about the request: its pieces are cut, changed and withheld at random.
func randomDecision(t testing.TB, rnd *rand.Rand, r *policy.Request, reasons int) *policy.Decision {
	t.Helper()
	asked, err := policy.Asked(r)
	if err != nil {
		t.Fatal(err)
	}

	for i := range asked {
		var pieces []policy.Piece
		for _, p := range asked[i].Pieces {
			for p.First <= p.Last {
				q := p
				q.Last = min(p.Last, p.First+rnd.Int64N(20))
				p.First = q.Last + 1

				who, why := fmt.Sprint("policy-", rnd.IntN(3)),
					strings.Repeat("why ", rnd.IntN(60))+fmt.Sprint(rnd.IntN(reasons))
				switch rnd.IntN(4) {
				case 0:
					q.Forwarded, q.Policy, q.Reason = int8(rnd.IntN(4)), who, why
				case 1:
					q.Withheld, q.ErrorCode, q.Policy, q.Reason = true, 121, who, why
				}
				pieces = append(pieces, q)
			}
		}

		asked[i].Pieces = pieces
	}

	return &policy.Decision{Partitions: asked}
}

// fate is what the log says about one offset.
type fate struct{ asked, forwarded, by string }

// fatesOf reads the events for one partition. Each offset must appear in only one of them, and an edit only in the
// event that has its offset.
func fatesOf(t testing.TB, events []*event.Event) (all map[event.Offset]fate, records int64) {
	t.Helper()
	all = make(map[event.Offset]fate)
	for _, e := range events {
		records += int64(e.Ack.Records)
		here := make(map[event.Offset]fate)
		for _, r := range e.Ack.Asked {
			for o := r.First; o <= r.Last && !r.Superseded; o++ {
				f := fate{asked: r.Type}
				if e.Ack.Forwarded.Same {
					f.forwarded = r.Type
				}
				here[o] = f
			}
		}

		for _, r := range e.Ack.Forwarded.Ranges {
			for o := r.First; o <= r.Last; o++ {
				f, ok := here[o]
				if !ok || f.forwarded != "" {
					t.Fatalf("offset %d is forwarded twice, or without being acknowledged", o)
				}
				f.forwarded = r.Type
				here[o] = f
			}
		}

		for _, a := range e.Policy {
			for _, r := range a.Ranges {
				for o := r.First; o <= r.Last; o++ {
					f, ok := here[o]
					if !ok || f.asked != r.From || f.forwarded != r.To || f.by != "" ||
						(a.Action == "withhold") != (r.To == "") {
						t.Fatalf("%s of offset %d from %q to %q contradicts the event's ranges: %+v",
							a.Action, o, r.From, r.To, f)
					}
					f.by = a.Name + a.Reason
					here[o] = f
				}
			}
		}

		for o, f := range here {
			if _, twice := all[o]; twice {
				t.Fatalf("offset %d appears in two lines, want one", o)
			}
			if (e.Verdict.State == "not_sent") != (f.forwarded == "") {
				t.Fatalf("offset %d: got state %s and forwarded %q, want not_sent exactly if nothing was forwarded",
					o, e.Verdict.State, f.forwarded)
			}
			all[o] = f
		}
	}

	return all, records
}

// short returns a policy's text as the log shows it.
func short(plain string) string {
	const most = 192
	if len(plain) <= most {
		return plain
	}
	return fmt.Sprintf("%s…(+%d bytes)", plain[:most], len(plain)-most)
}

// TestEditsCover: for every random request and decision, the events show each offset once, with what was decided about
// it. The numbers of records add up, the number of events is the same as for lost events, and the parts of each event
// are numbered.
func TestEditsCover(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	rnd := rand.New(rand.NewPCG(3, 4))
	most := 0
	for round := range testenv.Rounds(60, 20) {
		batches := randomBatches(rnd, 1+rnd.IntN(60))
		for i := range batches {
			for j := range batches[i].Types {
				batches[i].Types[j] %= 4
			}
		}

		entries := []part{orders(4, batches...)}
		if rnd.IntN(2) == 0 {
			entries = []part{orders(4, batch(0, 9, 1), batch(9, 3, 1)), entries[0]}
		}

		o := answered(share(t, entries...), row(ordersID, 4, 0))
		o.Decision = randomDecision(t, rnd, &o.Request, 1+rnd.IntN(40))
		lines, events := audit(t, o)
		got, records := fatesOf(t, events)

		want, superseded := make(map[event.Offset]fate), 0
		for _, p := range o.Decision.Partitions[0].Pieces {
			f := fate{TypeName(p.Asked), TypeName(p.Forwarded), ""}
			if p.Withheld {
				f.forwarded = ""
			}
			if p.Withheld || p.Asked != p.Forwarded {
				f.by = p.Policy + short(p.Reason)
			}
			for o := p.First; o <= p.Last; o++ {
				want[event.Offset(o)] = f
			}
		}

		if len(got) != len(want) || records != int64(len(want)) {
			t.Fatalf("round %d: %d offsets and %d records, want %d", round, len(got), records, len(want))
		}

		for o, f := range want {
			if g := got[o]; g != f {
				t.Fatalf("round %d: offset %d is %+v, want %+v", round, o, g, f)
			}
		}

		for _, e := range events {
			for _, r := range e.Ack.Asked {
				if r.Superseded {
					superseded++
				}
			}
		}

		ids, count := numbered(t, events), countOf(t, o)
		if int(count[tally.Ack]+count[tally.Summary]) != len(ids) {
			t.Fatalf("round %d: %d events were written, but the tally for a loss is %v; want them equal",
				round, len(ids), count)
		}
		if last := events[len(events)-1]; superseded+2*int(count[tally.Summary]) != 2*(len(entries)-1) ||
			count[tally.Summary] == 1 && last.Type != "share.summary" {
			t.Fatalf("round %d: got %d superseded ranges and a final %s, want 2 ranges or a final summary for a repeated entry",
				round, superseded, last.Type)
		}

		most = max(most, len(lines))
	}

	if most < 6 {
		t.Errorf("the longest round has %d lines, want at least 6 to cover events with parts", most)
	}
}

// numbered checks the parts of each event, and returns the ids.
func numbered(t testing.TB, events []*event.Event) (ids []string) {
	t.Helper()
	for i, e := range events {
		if i == 0 || e.ID != events[i-1].ID {
			ids = append(ids, e.ID)
			if e.Stream.Part > 1 || (e.Stream.Part == 0) != (e.Stream.Parts == 0) {
				t.Fatalf("event %s begins with part %d of %d, want the first part", e.ID, e.Stream.Part, e.Stream.Parts)
			}
		} else if e.Stream.Part != events[i-1].Stream.Part+1 || e.Stream.Parts != events[i-1].Stream.Parts {
			t.Fatalf("event %s: got %+v after %+v, want consecutive parts", e.ID, e.Stream, events[i-1].Stream)
		}
		if last := i == len(events)-1 || e.ID != events[i+1].ID; last != (e.Stream.Part == e.Stream.Parts) {
			t.Fatalf("event %s: got %+v with last=%v, want part == parts only on its last line", e.ID, e.Stream, last)
		}
	}

	return ids
}

// TestEditedEventsLost: dropped events are counted one by one, in the metrics and in the gap.
func TestEditedEventsLost(t *testing.T) {
	t.Parallel()
	var v buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &v}}, QueueBytes: 8})
	two, one, all := both(four(t, 0)), decided(four(t, 0), piece(10, 19, 1), changedPiece(20, 24, 3, 2, "p", "")),
		decided(four(t, 0), withheldPiece(10, 24, 1, 121, "p", ""))
	closed := lost(both(four(t, 0)))
	closed.Decision.Close = policy.CloseBefore

	for _, o := range []*policy.Outcome{two, one, all, closed} {
		a.Observe(o)
	}

	if n := a.Stats().Dropped; n != 5 {
		t.Errorf("%d events dropped, want 5", n)
	}

	resume()
	stop(t, a)
	gaps := uint64(0)
	for _, l := range v.lines() {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatal(err)
		}
		if e.Control != nil && e.Control.Kind == "gap" {
			gaps += e.Control.Lost["share.ack"]
		}
	}

	if gaps != 5 {
		t.Errorf("the gap names %d events, want 5", gaps)
	}
}

// TestWrittenEvents: an event with many lines counts once, and both events of an edited partition count.
func TestWrittenEvents(t *testing.T) {
	t.Parallel()
	rnd := rand.New(rand.NewPCG(5, 6))
	o := answered(share(t, orders(4, randomAlternating(2000))), row(ordersID, 4, 0))
	o.Decision = randomDecision(t, rnd, &o.Request, 5)
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: &buffer{}}}})
	a.Observe(o)
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()

	if err := a.Close(ctx); err != nil {
		t.Fatal(err)
	}
	if s := a.Stats(); s.Written != 4 || s.HeadSeq < 20 { // start, two halves, stop
		t.Errorf("stats: got %+v, want 4 written events in at least 20 lines", s)
	}
}

// TestLongTexts: even with very long names, reasons, errors and texts from clients, lines stay below their limit (audit
// checks that), and no range is lost.
func TestLongTexts(t *testing.T) {
	t.Parallel()
	const n = 300
	long := strings.Repeat("\x01", 5000)
	var asked []codec.AckBatch
	var same, withheld []policy.Piece

	for i := range int64(n) {
		asked = append(asked, batch(10+i, 10+i, int8(1+i%2)))
		same = append(same, piece(10+i, 10+i, int8(1+i%2)))
		withheld = append(withheld, withheldPiece(10+i, 10+i, int8(1+i%2), 121, long, fmt.Sprint(i, long)))
	}

	for name, pieces := range map[string][]policy.Piece{"not edited": same, "withheld": withheld} {
		t.Run(name, func(t *testing.T) {
			o := decided(answered(share(t, orders(4, asked...)), row(ordersID, 4, 42)), pieces...)
			r := &o.Request
			o.Reply.Partitions[0].ErrorMessage, o.Note, r.Software, r.Principal.Name = long, long, long, long
			r.ClientID, r.MemberID, r.GroupID = []byte(long), []byte(long), []byte(long)

			for range 40 {
				o.Decision.Trail = append(o.Decision.Trail, policy.Step{Policy: long, Err: errors.New(long)})
			}

			_, events := audit(t, o)
			records := event.Offset(0)
			for _, e := range events {
				records += e.Ack.Records
			}

			if records != n || len(numbered(t, events)) != 1 {
				t.Errorf("got %d records in %d lines, want %d records in one event", records, len(events), n)
			}
		})
	}
}
