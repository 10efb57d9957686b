package redrive

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

func TestEachFailedRecordCountsOnce(t *testing.T) {
	t.Parallel()
	letterOf := func(offset int64, state string, change func(*Letter)) Letter {
		l := Letter{
			Where: InTopic, Group: "billing", State: state, Time: time.Now(),
			source: history.Entry{Topic: "orders", Offset: offset},
		}
		if change != nil {
			change(&l)
		}
		return l
	}
	otherRow := func(l *Letter) { l.Message = "other" }

	for name, c := range map[string]struct {
		letters []Letter
		want    RecordCounts
	}{
		"a record in each state": {
			[]Letter{letterOf(0, stateOpen, nil), letterOf(1, stateUnconfirmed, nil), letterOf(2, stateReplayed, nil),
				letterOf(3, stateDiscarded, nil), letterOf(4, stateAccepted, nil)},
			RecordCounts{Failed: 5, Open: 1, Unconfirmed: 1, Replayed: 1, Discarded: 1, Accepted: 1, LimitUnknown: 1},
		},
		"replayed and discarded": {
			[]Letter{letterOf(0, stateReplayed, func(l *Letter) { l.Discarded, l.ReturnedTo = true, "orders" })},
			RecordCounts{Failed: 1, Replayed: 1},
		},
		"in two rows": {
			[]Letter{letterOf(0, stateReplayed, nil), letterOf(0, stateReplayed, otherRow)},
			RecordCounts{Failed: 1, Replayed: 1},
		},
		"failed again after a discard": {
			[]Letter{letterOf(0, stateDiscarded, nil), letterOf(0, stateOpen, otherRow)},
			RecordCounts{Failed: 1, Open: 1},
		},
		"in a spool and in the topic": {
			[]Letter{letterOf(0, "", func(l *Letter) { l.Where = InSpool }), letterOf(0, stateOpen, nil)},
			RecordCounts{Failed: 1, Open: 1},
		},
		"in two groups": {
			[]Letter{letterOf(0, stateOpen, nil), letterOf(0, stateOpen, func(l *Letter) { l.Group = "shipping" })},
			RecordCounts{Failed: 2, Open: 2},
		},
		"accepted late, and one of them discarded": {
			[]Letter{letterOf(0, stateOpen, func(l *Letter) { l.AcceptedLate = true }),
				letterOf(1, stateDiscarded, func(l *Letter) { l.AcceptedLate = true })},
			RecordCounts{Failed: 2, Open: 1, Discarded: 1, AcceptedLate: 1},
		},
		"uncertain, with and without a known limit": {
			[]Letter{letterOf(0, stateUnconfirmed, func(l *Letter) { l.Uncertain = true }),
				letterOf(1, stateUnconfirmed, func(l *Letter) { l.Uncertain, l.isLimitKnown = true, true })},
			RecordCounts{Failed: 2, Unconfirmed: 2, LimitUnknown: 1, BelowLimit: 1},
		},
		"uncertain, and before an old position": {
			[]Letter{letterOf(0, stateUnconfirmed, func(l *Letter) {
				l.Uncertain, l.isLimitKnown, l.BeforeOldPosition = true, true, true
			})},
			RecordCounts{Failed: 1, Unconfirmed: 1, NoHistory: 1},
		},
		"without the history": {
			[]Letter{letterOf(0, "", nil), letterOf(0, "", nil)},
			RecordCounts{Failed: 1, Unknown: 1},
		},
	} {
		for range 2 {
			var summary Summary
			for _, l := range c.letters {
				summary.Add(l, true)
			}

			var got RecordCounts
			for _, row := range summary.Rows() {
				got.Add(row.Records)
			}
			if got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
			slices.Reverse(c.letters)
		}
	}
}

func TestIDCounter(t *testing.T) {
	t.Parallel()
	var c idCounter
	for _, id := range []string{"a", "b", "a", "c", "", ""} {
		c.add(id)
	}
	c.remove("b")
	c.remove("c")
	c.add("c")
	if got := c.count(); got != 4 {
		t.Errorf("got %d, want 4: a, c and two without an id", got)
	}
}
