package audit

import (
	"bytes"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// follow reads until the end of the log. It returns the numbers of the lines, and how many were missed.
func follow(t *testing.T, f *Follower) (seqs []uint64, missed uint64) {
	t.Helper()
	for {
		lines, n, more := f.Next()
		missed += n
		for line := range bytes.Lines(lines) {
			e, err := event.Parse(line)
			if err != nil {
				t.Fatalf("cannot parse the line: %v\n%s", err, line)
			}
			seqs = append(seqs, e.Stream.Seq)
		}

		if len(lines) == 0 {
			if more == nil {
				return seqs, missed
			}
			<-more
		}
	}
}

// TestFollow: a follower gets each line once and complete, beginning with the oldest one in memory, and knows how many
// it has missed.
func TestFollow(t *testing.T) {
	t.Parallel()
	var out buffer
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: &out}}, RecentBytes: 20_000})
	early := a.Follow()
	defer early.Close()

	o := answered(share(t, orders(4, batch(1040, 1047, 1))), row(ordersID, 4, 0))
	const n = 100
	for i := range n {
		o.Request.ClientID = bytes.Repeat([]byte("x"), i)
		a.Observe(o)
		settle(t, a)
		if i == 0 {
			if lines, _, _ := early.Next(); len(lines) == 0 {
				t.Error("the follower got no lines, want the first events")
			}
		}
	}

	late := a.Follow()
	defer late.Close()

	stop(t, a)
	all := out.lines()
	for name, f := range map[string]*Follower{"early": early, "late": late} {
		seqs, missed := follow(t, f)
		kept, size := 0, 0
		for _, l := range slices.Backward(all) {
			if size += len(l) + 1; size >= 20_000 { // the start of the oldest line is already gone
				break
			}
			kept++
		}

		if len(seqs) != kept || seqs[len(seqs)-1] != uint64(len(all)) || !slices.IsSorted(seqs) {
			t.Errorf("%s: %d lines %v, want the last %d of %d", name, len(seqs), seqs, kept, len(all))
		}
		if name == "early" && missed != uint64(len(all)-kept)-2 { // it had read two lines
			t.Errorf("missed lines: got %d, want %d", missed, len(all)-kept-2)
		}
	}
}

// TestFollowWithoutSink: without sinks, lines are written only while there is a follower.
func TestFollowWithoutSink(t *testing.T) {
	t.Parallel()
	a := start(t, Config{})
	d := delivery(acquired(0, 9, 1))
	tell := func() {
		a.Observe(answered(share(t, orders(4, batch(0, 9, 1))), row(ordersID, 4, 0)))
		a.Delivered(&d)
		a.Lapsed(&policy.Lapse{Delivery: d})
		settle(t, a)
	}

	tell()
	if a.Stats().HeadSeq != 0 {
		t.Error("lines were written without a sink or a follower")
	}

	f := a.Follow()
	tell()
	lines, _, _ := f.Next()
	if n := bytes.Count(lines, []byte("\n")); n != 3 {
		t.Errorf("followed lines: got %d, want 3:\n%s", n, lines)
	}

	f.Close()
	tell()
	if s := a.Stats(); s.HeadSeq != 3 || s.Written != 0 || s.Dropped != 0 {
		t.Errorf("stats: got %+v, want HeadSeq 3 and nothing written or dropped", s)
	}
	stop(t, a)
}
