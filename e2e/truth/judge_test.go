package truth

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestCheck: check finds each way in which a log can be wrong about a record, and accepts correct logs.
func TestCheck(t *testing.T) {
	at := place{1, 7}
	told := func(states ...story.State) *story.Story {
		s := &story.Story{Result: story.Result{State: states[len(states)-1]}}
		for i, state := range states {
			e := &story.Event{}
			e.Actor.MemberID = "m"
			s.Deliveries = append(s.Deliveries, &story.Delivery{Count: i + 1, State: state, To: e})
		}
		s.Last = s.Deliveries[len(states)-1]
		return s
	}
	because := func(s *story.Story, what string) *story.Story {
		s.Gaps = append(s.Gaps, coverage.Gap{What: what})
		return s
	}
	unanswered := told(story.Unknown)
	unanswered.Deliveries[0].Steps = []story.Step{{Event: &story.Event{Event: event.Event{Verdict: event.Verdict{State: "unknown", Reason: "reply_lost"}}}}}
	for _, c := range []struct {
		name string
		told *story.Story
		came bool
		got  int // delivery count that a member reports
		want string
	}{
		{"accepted", told(story.Accepted), false, 1, ""},
		{"accepted, and there again", told(story.Accepted), true, 1, "came again"},
		{"released", told(story.Released), true, 1, ""},
		{"released, and gone", told(story.Released), false, 1, "did not come again"},
		{"released, and left behind", told(story.Released), true, 1, "have passed it"},
		{"never delivered", nil, true, 0, ""},
		{"never delivered, and gone", nil, false, 0, "does not know it"},
		{"accepted after a lapse", told(story.Lapsed, story.Accepted), false, 2, ""},
		{"accepted twice", told(story.Accepted, story.Accepted), false, 2, "was accepted"},
		{"rejected, but the member accepted", told(story.Rejected), false, 1, "did not reject"},
		{"given up too early", told(story.Archived), false, 1, "delivery 1 of 5"},
		{"no record, but there is one", told(story.NoRecord), false, 1, "has one"},
		{"still held", told(story.Acquired), true, 1, "nobody holds it"},
		{"a delivery too many", told(story.Accepted), false, 2, "got it as delivery 2"},
		{"no answer", unanswered, false, 1, ""},
		{"killed", because(told(story.Unknown), "the last events before ackproxy was killed"), true, 2, ""},
		{"unknown for no reason", told(story.Unknown), true, 1, "without a reason"},
	} {
		s := &seen{came: map[place]int16{}, got: map[place][]delivery{}, starts: []int64{0, 0}, limit: 5}
		if c.name == "released, and left behind" {
			s.starts[at.partition] = at.offset + 1
		}
		if c.came {
			s.came[at] = 2
		}
		if c.got > 0 {
			s.got[at] = []delivery{{client: "m", count: c.got, kind: "accept"}}
		}
		if _, wrong := check(c.told, at, s); (wrong == "") != (c.want == "") || !strings.Contains(wrong, c.want) {
			t.Errorf("%s: %q, want %q", c.name, wrong, c.want)
		}
	}
}

// Only a record that came right before a kill can be missing in the log.
func TestMissed(t *testing.T) {
	start := time.Now()
	for before, want := range map[time.Duration]bool{time.Second: true, time.Minute: false, -time.Second: false} {
		for _, ended := range []string{event.CutOff, "stopped"} {
			e := &story.Event{Event: event.Event{Control: &event.Control{Kind: "start", Previous: []event.Previous{{Ended: ended}}}}}
			e.Time.Event = &start
			l := &log{control: []*story.Event{e}}
			if got := l.missed([]delivery{{at: start.Add(-before)}}); got != (want && ended == event.CutOff) {
				t.Errorf("%v before a start, the log %s: %v", before, ended, got)
			}
		}
	}
}

func TestCeilings(t *testing.T) {
	for _, c := range []struct {
		unknown, assumed int
		want             bool
	}{{30, 20, true}, {31, 0, false}, {0, 21, false}, {999, 0, false}} {
		r := Result{Records: 1000, Agree: 1000 - c.unknown - c.assumed, Unknown: c.unknown, Assumed: c.assumed}
		if r.OK() != c.want {
			t.Errorf("%s: %v", &r, r.OK())
		}
	}
}

func TestTellWithLimit(t *testing.T) {
	for _, c := range []struct {
		count, limit   int
		assumed, truly story.State
		end            func(*logtest.Delivery)
	}{
		{2, 2, story.Released, story.Archived, func(d *logtest.Delivery) { d.Ack(2, "release", logtest.Accepted) }},
		{5, 8, story.Archived, story.Released, func(d *logtest.Delivery) { d.Ack(2, "release", logtest.Accepted) }},
		{2, 2, story.Lapsed, story.Archived, func(d *logtest.Delivery) { d.Lapse(2, event.ReasonConnectionClosed) }},
		{5, 8, story.Archived, story.Lapsed, func(d *logtest.Delivery) { d.Lapse(2, event.ReasonConnectionClosed) }},
	} {
		p := logtest.Sidecar("a")
		p.Limit = 5
		p.LimitSource = event.LimitAssumed
		c.end(p.Deliver(1, 7, 7, c.count))
		l := &log{records: map[place][]*story.Event{}, about: story.Log{HighestCounts: map[string]int{}, GroupStreams: map[string]map[string]bool{"g": {}}}}
		for _, line := range p.Written() {
			e, err := story.Parse([]byte(strings.TrimSpace(line)))
			if err != nil {
				t.Fatal(err)
			}
			l.add(e)
		}
		again := l.tellWithLimit(place{0, 7}, c.limit)
		if told := l.tell(place{0, 7}); told.State != c.assumed || again.State != c.truly || again.AssumedLimit != 0 {
			t.Errorf("delivery %d of %d: %+v, and with the true limit %+v", c.count, c.limit, told.Result, again.Result)
		}
	}
}

func TestUnansweredFetchesAsAReason(t *testing.T) {
	delivered := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	last := &story.Delivery{Count: 3, To: &story.Event{}}
	last.To.Time.Event = &delivered
	told := &story.Story{Result: story.Result{State: story.Unknown, Cause: story.UnansweredFetch}, Last: last}

	type fetches = []event.UnansweredFetches
	for name, c := range map[string]struct {
		after        time.Duration
		fetches      fetches
		highestCount int
		want         bool
	}{
		"enough to reach the limit":         {time.Minute, fetches{{Count: 2, DeliveryLimit: 5}}, 3, true},
		"too few":                           {time.Minute, fetches{{Count: 1, DeliveryLimit: 5}}, 3, false},
		"enough in two events":              {time.Minute, fetches{{Count: 1, DeliveryLimit: 5}, {Count: 1, DeliveryLimit: 5}}, 3, true},
		"too few at each broker":            {time.Minute, fetches{{Count: 1, DeliveryLimit: 5}, {Count: 1, DeliveryLimit: 5, BrokerID: 2}}, 3, false},
		"with an unknown limit":             {time.Minute, fetches{{Count: 1}}, 3, true},
		"too few for a count that was seen": {time.Minute, fetches{{Count: 1}}, 5, false},
		"before the delivery":               {-time.Minute, fetches{{Count: 9}}, 3, false},
	} {
		facts := &seen{limit: 5, highestCount: c.highestCount}
		for _, f := range c.fetches {
			facts.unanswered = append(facts.unanswered, &event.Control{To: delivered.Add(c.after), Fetches: &f})
		}
		if reason := why(told, place{}, facts); (reason != "") != c.want {
			t.Errorf("%s: got the reason %q, want one: %v", name, reason, c.want)
		}
	}
}

func TestHigherCountIsWrongUnlessFromAFormerLeader(t *testing.T) {
	at := place{1, 7}
	delivered := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	to := func(member string, broker int32) *story.Event {
		e := &story.Event{}
		e.Actor.MemberID = member
		e.Target.BrokerID = &broker
		return e
	}
	last := &story.Delivery{Count: 1, At: delivered, State: story.Accepted, To: to("m", 1)}

	for name, c := range map[string]struct {
		after     time.Duration
		broker    int32
		state     story.State
		reason    string
		wantWrong bool
	}{
		"earlier, from another broker":  {-time.Minute, 2, story.Lapsed, "lock_expired", false},
		"before the broker restarted":   {-time.Minute, 1, story.Lapsed, "broker_closed", false},
		"earlier, from the same broker": {-time.Minute, 1, story.Lapsed, "lock_expired", true},
		"earlier, and accepted":         {-time.Minute, 2, story.Accepted, "", true},
		"closer than the clocks agree":  {-time.Second, 2, story.Lapsed, "lock_expired", true},
		"later":                         {time.Minute, 2, story.Lapsed, "lock_expired", true},
	} {
		end := &story.Event{}
		end.Lease.Reason = c.reason
		higher := &story.Delivery{Count: 2, State: c.state, To: to("other", c.broker), Steps: []story.Step{{Event: end}}}
		told := &story.Story{Result: story.Result{State: story.Accepted}, Deliveries: []*story.Delivery{higher, last}, Last: last}
		got := []delivery{
			{client: "m", count: 1, at: delivered, kind: "accept"},
			{client: "other", count: 2, at: delivered.Add(c.after), kind: "accept"},
		}
		if wrong := checkLedgers(told, at, &seen{got: map[place][]delivery{at: got}}); (wrong != "") != c.wantWrong {
			t.Errorf("delivery 2 came %s: got %q, want a complaint: %v", name, wrong, c.wantWrong)
		}
	}
}
