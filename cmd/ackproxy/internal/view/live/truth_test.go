package live

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// diary has the events of each record, as "ackproxy explain" would find them.
type diary struct {
	of      map[windowKey]map[int64][]*story.Event
	control []*story.Event
	end     time.Time
	highest int // delivery count
}

func (d *diary) add(e *story.Event) {
	if e.At().After(d.end) {
		d.end = e.At()
	}

	key := windowKey{e.Target.Group, e.Target.TopicID, e.Target.Partition}
	if e.Target.TopicID == "" {
		d.control = append(d.control, e)
		return
	}
	if d.of[key] == nil {
		d.of[key] = map[int64][]*story.Event{}
	}

	note := func(first, last event.Offset) {
		for o := int64(first); o <= int64(last); o++ {
			if known := d.of[key][o]; len(known) == 0 || known[len(known)-1] != e {
				d.of[key][o] = append(known, e)
			}
		}
	}

	for _, r := range e.Lease.Ranges {
		d.highest = max(d.highest, r.Count)
		note(r.First, r.Last)
	}

	for _, r := range e.Ack.Asked {
		note(r.First, r.Last)
	}
}

// compare compares the windows of the page with the stories of their records, and counts the records in each state.
// With all, it also checks that the records which the page has forgotten are settled.
func (d *diary) compare(t *testing.T, m *model, all bool) map[story.State]int {
	t.Helper()
	states := map[story.State]int{}
	for key, records := range d.of {
		w, ok := m.windows.Peek(key)
		if !ok {
			t.Fatalf("there is no window for %v", key)
		}

		shown := map[int64]story.State{}
		for i := range w.ranges {
			for o := w.ranges[i].first; o <= w.ranges[i].last; o++ {
				shown[o] = w.ranges[i].Result(m.storyScope(w)).State
			}
		}

		for offset, events := range records {
			forgotten := len(w.ranges) == 0 || offset < w.ranges[0].first
			if forgotten && !all {
				continue
			}

			told := story.Build(offset, slices.Concat(events, d.control), story.Log{
				End:           d.end,
				HighestCounts: map[string]int{key.group: d.highest},
			})
			if len(told) != 1 {
				t.Fatalf("got %d stories for %v/%d, want 1", len(told), key, offset)
			}

			state, ok := shown[offset]
			if forgotten && told[0].State.Settled() {
				continue
			}
			if state != told[0].State && (ok || told[0].State != story.Unknown) {
				t.Errorf("%v/%d is %q on the page, and explain says %s", key, offset, state, told[0].State)
			}
			states[state]++
		}
	}

	return states
}

// broker simulates a partition and returns possible audit lines.
type broker struct {
	rnd     *rand.Rand
	now     time.Time
	seq     int
	records [40]held
	owed    func() string // an event that comes late
	gaps    bool          // whether the log loses events
}

type held struct {
	by    string // empty if no member holds it
	count int
	at    time.Time
	over  bool
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000000Z") }

func (b *broker) event(typ, by, rest string) string {
	b.seq++
	when := fmt.Sprintf(`{"event":%q}`, stamp(b.now))
	if typ == "share.ack" {
		when = fmt.Sprintf(`{"request":%q,"reply":%q}`, stamp(b.now), stamp(b.now))
	}
	return fmt.Sprintf(`{"v":1,"type":%q,"stream":{"id":"s","seq":%d},"time":%s,"actor":{"member_id":%q,"claimed":{"client_id":%q}},`+
		`"target":{"group":"g","topic":"orders","topic_id":"id","partition":3},%s}`, typ, b.seq, when, by, by, rest)
}

// gap returns a line about lost events.
func (b *broker) gap() string {
	b.seq++
	return fmt.Sprintf(`{"v":1,"type":"audit.control","stream":{"id":"s","seq":%d},"time":{"event":%q},"control":{"kind":"gap","lost":{"share.ack":1},"from":%[2]q,"to":%[2]q}}`,
		b.seq, stamp(b.now))
}

// step returns the next event for some records in the same state.
func (b *broker) step() string {
	b.now = b.now.Add(time.Duration(1+b.rnd.IntN(3000)) * time.Millisecond)
	if b.gaps && b.rnd.IntN(50) == 0 {
		return b.gap()
	}
	if late := b.owed; late != nil {
		b.owed = nil
		return late()
	}

	first := b.rnd.IntN(len(b.records))
	r := b.records[first]
	last := first
	for last+1 < len(b.records) && b.records[last+1] == r && last < first+9 {
		last++
	}

	set := func(to held) {
		for i := first; i <= last; i++ {
			b.records[i] = to
		}
	}

	had := fmt.Sprintf(`{"first":%d,"last":%d,"count":%d,"acquired":%q,"held_ms":1,"lock_ms":30000}`, first, last,
		r.count, stamp(r.at))
	switch by := fmt.Sprintf("m-%d", b.rnd.IntN(3)); {
	case r.over:
		return ""
	case r.by != "" && r.count < 5 && b.now.Sub(r.at) > 30*time.Second && b.rnd.IntN(2) == 0:
		// the next member receives them before the end of the lock is noticed
		b.owed = func() string {
			return b.event("share.lease_lapsed",
				r.by, fmt.Sprintf(`"lease":{"ranges":[%s],"reason":"lock_timeout"}`, had))
		}
		set(held{by: by, count: r.count + 1, at: b.now})
		return b.event("share.acquire", by,
			fmt.Sprintf(`"lease":{"ranges":[{"first":%d,"last":%d,"count":%d}],"lock_timeout_ms":30000}`, first,
				last, r.count+1))
	case r.by == "":
		set(held{by: by, count: r.count + 1, at: b.now})
		return b.event("share.acquire", by,
			fmt.Sprintf(`"lease":{"ranges":[{"first":%d,"last":%d,"count":%d}],"lock_timeout_ms":30000}`, first,
				last, r.count+1))
	case b.now.Sub(r.at) > 30*time.Second, b.rnd.IntN(8) == 0:
		typ, reason := "share.lease_lapsed", "lock_timeout"
		if b.now.Sub(r.at) <= 30*time.Second {
			reason = "connection_closed"
		}
		if r.count >= 5 {
			typ = "share.presumed_archived"
		}
		set(held{count: r.count, over: r.count >= 5})
		return b.event(typ, r.by, fmt.Sprintf(`"lease":{"ranges":[%s],"reason":%q}`, had, reason))
	case by != r.by && b.rnd.IntN(2) == 0: // a member that does not hold them
		return b.ack(by, first, last, "accept", "", []string{
			`{"state":"refused","error_code":121,"error_name":"INVALID_RECORD_STATE"},"anomalies":["ack_not_held"]`,
			`{"state":"unknown"},"anomalies":["ack_not_held"]`}[b.rnd.IntN(2)])
	}

	kind := []string{"accept", "release", "reject", "renew"}[b.rnd.IntN(4)]
	verdict := []string{"accepted", "accepted", "accepted", "refused", "unknown", "not_sent"}[b.rnd.IntN(6)]
	if verdict == "accepted" && kind != "renew" {
		set(held{count: r.count, over: kind != "release"})
	}

	letter := ""
	if kind == "reject" && verdict != "not_sent" && b.rnd.IntN(2) == 0 {
		letter = `,"policy":[{"action":"pass","reason":"dead letters: 1 produced"}]`
	}
	return b.ack(r.by, first, last, kind, had, fmt.Sprintf(`{"state":%q,"error_code":121}%s`, verdict, letter))
}

func (b *broker) ack(by string, first, last int, kind, had, verdict string) string {
	forwarded := `"same"`
	if strings.Contains(verdict, "not_sent") {
		forwarded = "[]"
	}
	return b.event("share.ack", by,
		fmt.Sprintf(`"ack":{"asked":[{"first":%d,"last":%d,"type":%q}],"forwarded":%s,"delivery":[%s],"lock_timeout_ms":30000},"verdict":%s`,
			first, last, kind, forwarded, had, verdict))
}

// TestPageAgreesWithExplain generates all kinds of events in any order, and compares the page with the stories after
// each one. The model may miss the beginning.
func TestPageAgreesWithExplain(t *testing.T) {
	seen := map[story.State]int{}
	for seed := range uint64(testenv.Rounds(100, 12)) {
		b := broker{
			gaps: seed%4 == 0,
			rnd:  rand.New(rand.NewPCG(seed, 2)),
			now:  time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC),
		}

		m, d := newModel(), diary{of: map[windowKey]map[int64][]*story.Event{}}
		var log []string
		for range 150 {
			line := b.step()
			if line == "" {
				continue
			}

			log = append(log, line)
			e, err := story.Parse([]byte(line))
			if err != nil {
				t.Fatal(err)
			}

			m.addEvent(e)
			d.add(e)
			for s, n := range d.compare(t, m, true) {
				seen[s] += n
			}

			if t.Failed() {
				t.Fatalf("the page differs from explain with seed %d; audit log:\n%s", seed, strings.Join(log, "\n"))
			}
		}
	}

	for _, s := range []story.State{story.Acquired, story.Accepted, story.Released, story.Lapsed, story.Rejected,
		story.DeadLettered, story.Archived, story.Unknown} {
		if seen[s] == 0 {
			t.Errorf("no record was ever %s: %v", s, seen)
		}
	}
}

// A late acknowledgement gets no error if the record is settled already. It does not change what the page shows.
func TestLateAcknowledgement(t *testing.T) {
	b := broker{now: time.Date(2026, 1, 15, 9, 0, 0, 0, time.UTC)}
	m, d := newModel(), diary{of: map[windowKey]map[int64][]*story.Event{}}
	acquired := stamp(b.now)
	for _, event := range [][3]string{
		{"share.acquire", "a", `"lease":{"ranges":[{"first":5,"last":5,"count":1}],"lock_timeout_ms":3000}`},
		{"share.acquire", "b", `"lease":{"ranges":[{"first":5,"last":5,"count":2}],"lock_timeout_ms":3000}`},
		{"share.presumed_archived", "b", `"lease":{"ranges":[{"first":5,"last":5,"count":2}],"reason":"lock_timeout"}`},
		{"share.ack", "a", `"ack":{"delivery":[{"first":5,"last":5,"count":1,"acquired":"` + acquired +
			`"}],"asked":[{"first":5,"last":5,"type":"accept"}],` +
			`"forwarded":"same"},"verdict":{"state":"accepted"}`},
	} {
		e, err := story.Parse([]byte(b.event(event[0], event[1], event[2])))
		if err != nil {
			t.Fatal(err)
		}
		m.addEvent(e)
		d.add(e)
		b.now = b.now.Add(4 * time.Second)
	}

	if got := d.compare(t, m, true); got[story.Archived] != 1 {
		t.Errorf("states on the page: got %v, want one archived record", got)
	}
}

// showsNewState reports whether the event's window has a record in a state that has not been compared yet.
func showsNewState(m *model, e *story.Event, compared map[story.State]int) bool {
	w, ok := m.windows.Peek(windowKey{e.Target.Group, e.Target.TopicID, e.Target.Partition})
	if !ok {
		return false
	}

	for i := range w.ranges {
		if compared[w.ranges[i].Result(m.storyScope(w)).State] == 0 {
			return true
		}
	}
	return false
}

// CompareWithExplain compares the page with the stories at regular moments of a log, and whenever a state first
// appears: a released record is acquired again so soon that the regular moments can all miss it.
func CompareWithExplain(t *testing.T, lines *bytes.Buffer) {
	m, d := newModel(), diary{of: map[windowKey]map[int64][]*story.Event{}}
	n, states := 0, map[story.State]int{}
	for line := range bytes.Lines(lines.Bytes()) {
		e, err := story.Parse(line)
		if err != nil {
			t.Fatal(err)
		}

		m.addEvent(e)
		d.add(e)
		if n++; n%500 == 0 || showsNewState(m, e, states) {
			for s, n := range d.compare(t, m, false) {
				states[s] += n
			}
		}
		if t.Failed() {
			t.FailNow()
		}
	}

	d.compare(t, m, true)
	for _, s := range []story.State{story.Acquired, story.Accepted, story.Released, story.DeadLettered} {
		if states[s] == 0 {
			t.Errorf("no record was ever %s: %v", s, states)
		}
	}
	t.Logf("%d lines, compared: %v", n, states)
}
