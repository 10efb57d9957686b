package audit

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// flood returns a request for the given number of partitions, with n offsets of alternating types in each. None of them
// has a known delivery.
func flood(t testing.TB, partitions, n int) *policy.Outcome {
	var entries []part
	var rows []policy.PartitionResult
	for i := range int32(partitions) {
		entries = append(entries, part{otherID, i, []codec.AckBatch{randomAlternating(n)}})
		rows = append(rows, row(otherID, i, 121))
	}
	o := claimed(answered(share(t, entries...), rows...))
	o.Request.Frame = make([]byte, 40*partitions+partitions*n)
	o.Request.Conn.ID = "flood"
	return o
}

// TestFloodIsSummarised: a request with many acknowledgements without a known delivery gets only a few lines, with
// totals for everything.
func TestFloodIsSummarised(t *testing.T) {
	t.Parallel()
	for _, size := range [][2]int{{1, 100_000}, {5_000, 1}, {100, 100}} {
		partitions, n := size[0], size[1]
		lines, events := audit(t, flood(t, partitions, n))
		if len(lines) != 1 {
			t.Fatalf("lines: got %d, want 1", len(lines))
		}

		e, s := events[0], events[0].Ack
		if e.Type != "share.summary" || s.Partitions != partitions || s.First != 0 || int(s.Last) != n-1 ||
			int(s.ByType["accept"]) != partitions*((n+1)/2) || int(s.ByType["release"]) != partitions*(n/2) {
			t.Errorf("%s\nwant %d partitions with %d offsets", lines[0], partitions, n)
		}
		if len(e.Request.FrameSHA256) != 64 || e.Verdict.State != "unknown" || e.Verdict.Reason != "summarised" ||
			e.Target.Group != "orders" {
			t.Errorf("summary: got %s, want a frame hash, group orders, and an unknown verdict with reason summarised",
				lines[0])
		}
	}
}

// TestJunkHidesNothing: each acknowledgement of a delivered offset is logged with the type that counts, whatever
// else the request contains.
func TestJunkHidesNothing(t *testing.T) {
	t.Parallel()
	junk := func(from int64, n int) (all []codec.AckBatch) {
		for i := range int64(n) {
			all = append(all, batch(from+i, from+i, int8(1+i%2)))
		}
		return all
	}

	for name, c := range map[string]struct {
		entries []part
		edit    bool
		want    string
	}{
		"between others": {
			entries: []part{orders(4,
				slices.Concat(junk(0, 500), []codec.AckBatch{batch(500, 500, 3)}, junk(501, 500))...)},
			want: "500reject, 501accept",
		},
		"in a long range": {
			entries: []part{orders(3, junk(0, 500)...), orders(4, batch(0, 1<<62, 3))},
			want:    "500reject, 501reject",
		},
		"in a type array": {
			entries: []part{orders(3, junk(0, 500)...), orders(4, batch(499, 502, 1, 3, 2, 1))},
			want:    "500reject, 501release",
		},
		"named again and again": {
			entries: []part{orders(4,
				append(slices.Repeat([]codec.AckBatch{batch(500, 500, 1)}, 5000), batch(500, 500, 3))...)},
			want: "500reject",
		},
		"the last entry counts": {
			entries: append(slices.Repeat([]part{orders(4, batch(500, 501, 1))}, 500), orders(4, batch(501, 501, 3))),
			want:    "501reject",
		},
		"withdrawn": {
			entries: append(slices.Repeat([]part{orders(4, batch(500, 501, 1))}, 500), orders(4)),
			want:    "",
		},
		"changed by a policy": {
			entries: []part{orders(3, junk(0, 500)...), orders(4, batch(0, 9999, 3))},
			edit:    true,
			want:    "500reject, 501reject",
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := answered(share(t, c.entries...), row(ordersID, 4, 0))
			o.Request.Held = []policy.Held{
				{TopicID: otherID, Partition: 4, Acquired: []policy.Acquisition{{First: 0, Last: 9}}},
				{
					TopicID:   ordersID,
					Partition: 4,
					Acquired:  []policy.Acquisition{{First: 500, Last: 500}, {First: 501, Last: 501, DeliveryCount: 2}},
				},
			}

			if c.edit {
				decided(o, changedPiece(0, 500, 3, 2, "retry", ""), withheldPiece(501, 9999, 3, 121, "dlq", ""))
			}

			_, events := audit(t, o)
			var got []string
			for _, e := range events[:len(events)-1] {
				if e.Type != "share.ack" || e.Target.Partition != 4 || e.Target.Topic != "orders.v1" {
					t.Errorf("event: got %+v, want a share.ack for partition 4 of orders.v1", e)
				}
				got = append(got, unfold(e.Ack.Asked)...)
			}

			if s := strings.Join(got, ", "); s != c.want {
				t.Errorf("acknowledged offsets: got %s, want %s", s, c.want)
			}
			if last := events[len(events)-1]; last.Type != "share.summary" {
				t.Errorf("last event: got %s, want share.summary", last.Type)
			}
			if n := countOf(t, o); int(n[tally.Ack]) != len(events)-1 || n[tally.Summary] != 1 {
				t.Errorf("tally for a loss: got %v, want %d share.ack and 1 summary", n, len(events)-1)
			}
		})
	}
}

// TestOutOfOrder: if the ranges are in the wrong order, which the broker refuses, the log has at most as many ranges as
// there are delivered offsets.
func TestOutOfOrder(t *testing.T) {
	t.Parallel()
	o := answered(share(t, orders(4, slices.Repeat([]codec.AckBatch{batch(7, 9, 1), batch(0, 5, 2)}, 5000)...)),
		row(ordersID, 4, 42))
	o.Request.Held = []policy.Held{
		{TopicID: ordersID, Partition: 4, Acquired: []policy.Acquisition{{First: 0, Last: 9}}},
	}
	_, events := audit(t, o)
	if len(events) != 2 || len(events[0].Ack.Asked) > 10 || events[1].Type != "share.summary" {
		t.Errorf("got %d events, the first with %d ranges; want at most 10 ranges, followed by one summary",
			len(events), len(events[0].Ack.Asked))
	}
}

// TestFloodLosesOwnEvents: while the queue stands still, a connection that floods the log loses only its own events. It
// keeps room for acknowledgements of delivered records.
func TestFloodLosesOwnEvents(t *testing.T) {
	t.Parallel()
	var v buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &v}}, QueueBytes: 1 << 20})
	junk := answered(flood(t, 1, 5000), row(otherID, 0, 6)) // the broker may have applied it
	for i := range 3000 {
		junk.Request.Conn = testConn()
		junk.Request.Conn.ID = fmt.Sprintf("flood-%d", i%3)
		a.Observe(junk)
	}

	reject := answered(share(t, orders(4, batch(500, 500, 3))), row(ordersID, 4, 0))
	reject.Request.Conn.ID = "flood-1"
	a.Observe(reject)

	for i := range 50 {
		honest := answered(share(t, orders(4, batch(int64(i), int64(i), 1))), row(ordersID, 4, 0))
		honest.Request.Conn.ID = "honest"
		a.Observe(honest)
	}

	if s := a.Stats(); s.Dropped == 0 || s.QueuedBytes > 1<<20 {
		t.Errorf("stats: got %+v, want dropped events and at most 1 MiB queued", s)
	}

	resume()
	stop(t, a)
	acks, gaps := 0, 0
	for _, l := range v.lines() {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatal(err)
		}
		if e.Type == "share.ack" {
			acks++
		}

		if e.Control != nil && e.Control.Kind == "gap" {
			gaps++
			if e.Control.Lost["share.ack"] != 0 || e.Control.Lost["share.summary"] != a.Stats().Dropped {
				t.Errorf("lost events: got %v, want %d summaries and no share.ack", e.Control.Lost, a.Stats().Dropped)
			}
		}
	}

	if acks != 51 || gaps != 1 {
		t.Errorf("%d acknowledgements written, want 51; %d gaps", acks, gaps)
	}
}
