package owed

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

var (
	start        = time.Date(2027, 1, 5, 10, 0, 0, 0, time.UTC)
	knownLimit   = &groups.Settings{Name: "g", Limit: 5, LimitIsKnown: true}
	unknownLimit = &groups.Settings{Name: "g", Limit: 5}
	stateNames   = map[byte]State{'H': Held, 'S': Settled, 'F': Failed, 'L': Lost, 'D': Due, 'U': Unplaced}
)

// delivery returns an entry for the count-th delivery, which waits for a minute.
func delivery(state State, count int16) *Entry {
	return &Entry{
		Letter:     letter.Letter{Group: "g", DeliveryCount: count, Reason: letter.LockExpiredAtLimit, Time: start},
		AcquiredAt: start.Add(time.Duration(count) * time.Second),
		Until:      start.Add(time.Minute),
		State:      state,
	}
}

func nameOf(entry *Entry) byte {
	for name, state := range stateNames {
		if entry != nil && entry.State == state {
			return name
		}
	}
	return '-'
}

func TestAllTransitions(t *testing.T) {
	reported := func(state State, count int16) func(*Entry) Event {
		return func(*Entry) Event { return Reported{Entry: delivery(state, count)} }
	}
	attempted := func(result Result) func(*Entry) Event {
		return func(old *Entry) Event { return Attempted{Entry: old, Result: result} }
	}
	always := func(event Event) func(*Entry) Event { return func(*Entry) Event { return event } }
	readable := &groups.Settings{Name: "g", Limit: 3, LimitIsKnown: true, Readable: true}

	const before = "-HSFLDU" // each in its third delivery
	for _, c := range []struct {
		name  string
		event func(old *Entry) Event
		after string
	}{
		{"held", reported(Held, 3), "HHSFLDU"},
		{"settled", reported(Settled, 3), "SSSFLDU"},
		{"failed", reported(Failed, 3), "FFFFLDU"},
		{"due", reported(Due, 3), "DDDDDDU"},
		{"unplaced", reported(Unplaced, 3), "UUUUUUU"},
		{"an earlier delivery is due", reported(Due, 2), "DHSFLDU"},
		{"a later delivery is held", reported(Held, 4), "HHHHHDU"},
		{"a later delivery is due", reported(Due, 4), "DDDDDDD"},
		{"redelivered", always(Redelivered{Delivery: delivery(Held, 4)}), "-----DU"},
		{"lapsed", always(Lapsed{Delivery: delivery(Held, 3)}), "--SFLDU"},
		{"an earlier delivery has lapsed", always(Lapsed{Delivery: delivery(Held, 2)}), before},
		{"written", always(Written{AcquiredAt: delivery(Held, 3).AcquiredAt}), "-------"},
		{"an earlier delivery is written", always(Written{AcquiredAt: delivery(Held, 2).AcquiredAt}), before},
		{"done", attempted(Done), "-------"},
		{"no place", attempted(NoPlace), "-UUUUUU"},
		{"given up", attempted(GivenUp), "-LLLLLL"},
		{"an attempt for another entry", always(Attempted{Entry: delivery(Due, 3)}), before},
		{"little time", always(&Reviewed{Now: start, Group: unknownLimit}), before},
		{"much time", always(&Reviewed{Now: start.Add(time.Hour), Group: unknownLimit}), "---D-DU"},
		{"a stop", always(&Reviewed{Now: start, Group: unknownLimit, IsStopping: true}), "-HSDLDU"},
		{"a full table", always(&Reviewed{Now: start, Group: unknownLimit, EndsAllWaits: true}), "-H-D-DU"},
		{"the limit is higher", always(&Reviewed{Now: start, Group: knownLimit}), "----LDU"},
		{"the limit is not read yet", always(&Reviewed{Now: start, Group: readable, LimitReadAt: start}), before},
		{"the limit is reached", always(&Reviewed{Now: start, Group: readable, LimitReadAt: start.Add(1)}), "-HSDLDU"},
	} {
		var got []byte
		for _, name := range []byte(before) {
			var old *Entry
			if state, found := stateNames[name]; found {
				old = delivery(state, 3)
			}
			got = append(got, nameOf(next(old, c.event(old))))
		}
		if string(got) != c.after {
			t.Errorf("%s: %s became %s, want %s", c.name, before, got, c.after)
		}
	}
}

func TestLossRules(t *testing.T) {
	withheld := delivery(Unplaced, 5)
	withheld.IfGivenUp = CountAtLapse
	if got := next(withheld, Attempted{Entry: withheld, Result: GivenUp}); nameOf(got) != 'H' {
		t.Errorf("a withheld Reject that is given up became %c, want H, until its lease ends", nameOf(got))
	}
	if got := next(withheld, Reported{Entry: delivery(Due, 5)}); got.IfGivenUp != Count {
		t.Errorf("after its lapse, a withheld Reject has the rule %d, want Count", got.IfGivenUp)
	}

	released := delivery(Unplaced, 4)
	released.IfGivenUp = ComesAgain
	if got := next(released, Attempted{Entry: released, Result: GivenUp}); got != nil || released.IsSaved() {
		t.Errorf("a record that comes again became %c, and is saved: %v; want it forgotten", nameOf(got), released.IsSaved())
	}
	if got := next(released, Reported{Entry: delivery(Held, 5)}); !got.IsSaved() {
		t.Error("a released record is not saved during its last delivery")
	}

	uncertain := delivery(Failed, 2).Archived(unknownLimit)
	if got := next(uncertain, Redelivered{Delivery: delivery(Held, 3)}); got != nil {
		t.Errorf("an uncertain dead letter became %c after the next delivery, want none", nameOf(got))
	}
}
