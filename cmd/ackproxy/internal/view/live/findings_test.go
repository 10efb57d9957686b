package live

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// attention returns the notes that a new viewer gets at a time.
func attention(t *testing.T, f *feed, cfg Config, now time.Time) []Note {
	t.Helper()
	cfg.About = func() About { return About{} }
	v := &viewer{feed: f, sent: map[string]json.RawMessage{}, query: query{size: 1}}
	if _, err := v.nextUpdate(now, &cfg); err != nil {
		t.Fatal(err)
	}
	var notes []Note
	if err := json.Unmarshal(v.sent["attention"], &notes); err != nil {
		t.Fatal(err)
	}
	return notes
}

func kindsOf(notes []Note) (kinds []string) {
	for _, n := range notes {
		kinds = append(kinds, n.Kind)
	}
	return kinds
}

func feedOf(t *testing.T, lines ...string) *feed {
	f := &feed{model: newModel()}
	feedLines(t, f.model, lines...)
	return f
}

func TestBlockedPartition(t *testing.T) {
	lines := logtest.Long["renewals"](1200)
	withLag := func(lag int64) Config {
		w := feedOf(t, lines...).model.windows.Values()[0]
		told := &sharelag.Group{
			Partitions: []sharelag.Partition{{Topic: w.topic, TopicID: w.topicID, Partition: w.partition, Lag: &lag}},
		}
		return Config{Brokers: func() *sharelag.Snapshot {
			return &sharelag.Snapshot{Groups: map[string]*sharelag.Group{w.group: told}}
		}}
	}

	f := feedOf(t, lines...)
	notes := attention(t, f, withLag(501), after(1201))
	if len(notes) != 1 || !f.model.windowView(f.model.windows.Values()[0], after(1201)).Blocked {
		t.Fatalf("notes: got %+v, want one note and a blocked window", notes)
	}
	if n := notes[0]; n.Kind != "blocked" || n.Records != 500 || n.Since != logtest.Start.UnixMilli() ||
		n.Example.Offset != 0 || n.Text == "" {
		t.Errorf("note: got %+v, want 500 records blocked by offset 0 since the start", n)
	}
	if notes := attention(t, feedOf(t, lines...), withLag(1), after(1201)); len(notes) > 0 {
		t.Errorf("notes for a long job with nothing behind it: got %+v, want none", notes)
	}

	// The page, and not the proxy, has lost its connection.
	cutOff := Config{Connected: func() bool { return false }}
	if kinds := kindsOf(attention(t, feedOf(t, lines...), cutOff, after(1300))); !slices.Contains(kinds, "blocked") ||
		slices.Contains(kinds, "log_incomplete") {
		t.Errorf("note kinds while disconnected: got %q, want blocked and no log_incomplete", kinds)
	}
}

// Each gap has one note, which ends with the window.
func TestGapsAreFindings(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 0, 1).Ack(2, "accept", logtest.Accepted)
	gap := `"kind":"gap","lost":{"share.ack":7},"from":` + p.Stamp(2) + `,"to":` + p.Stamp(3)
	p.Control(3, gap)
	p.Control(3, gap+`,"sink":"file:audit.jsonl"`)

	silent := Config{ExternalGaps: func() []coverage.Gap {
		return []coverage.Gap{{Stream: "b/1", Proxy: "b", From: after(2), To: after(12)}}
	}}
	f := feedOf(t, p.Written()...)
	if got, want := kindsOf(attention(t, f, silent, after(20))),
		[]string{"log_incomplete", "log_incomplete", "audit_gap"}; !slices.Equal(got, want) {
		t.Errorf("note kinds: got %q, want %q", got, want)
	}
	if got := attention(t, f, silent, after(20).Add(FindingsWindow)); len(got) > 0 {
		t.Errorf("notes after the findings window: got %+v, want none", got)
	}
}

// Lines that only the page has missed are no fault of a proxy or a consumer.
func TestMissedLinesAreNoFinding(t *testing.T) {
	p := logtest.Sidecar("a")
	for i := range int64(3) {
		p.Deliver(float64(i), i, i, 1).Ack(float64(i)+0.5, "accept", logtest.Accepted)
	}
	f := feedOf(t, p.Written()[0])
	f.applyBatch(source.Batch{Missed: 3, CaughtUp: true}, nil, true)
	feedLines(t, f.model, p.Written()[4:]...)
	if notes := attention(t, f, Config{}, after(60)); len(notes) > 0 {
		t.Errorf("notes after missed events: got %+v, want none", notes)
	}
}

func TestChosenGroupIsAloneInEveryPanel(t *testing.T) {
	var l logtest.Log
	for _, group := range []string{"billing", "billing-eu"} {
		m := l.Member("pod-a")
		m.Group = group
		m.Deliver(0, 0, 9, 1).Ack(1, "reject")
	}

	f := feedOf(t, l.Lines()...)
	v := &viewer{feed: f, sent: map[string]json.RawMessage{}, query: query{size: 5, group: "billing"}}
	if _, err := v.nextUpdate(after(2), &Config{About: func() About { return About{} }}); err != nil {
		t.Fatal(err)
	}

	for _, panel := range []string{"windows", "groups", "checks", "attention", "rates", "series"} {
		if text := string(v.sent[panel]); !strings.Contains(text, `"group":"billing"`) ||
			strings.Contains(text, `"group":"billing-eu"`) {
			t.Errorf("panel %s: got %s, want only the group billing", panel, text)
		}
	}
}

func TestInjectedFaultsAreTheFirstNote(t *testing.T) {
	var l logtest.Log
	l.Member("pod-a").Deliver(0, 0, 9, 1).
		Ack(1, "reject", logtest.Accepted, `"policy":[{"name":"chaos","action":"pass","reason":"rule slow"}]`)
	if notes := attention(t, feedOf(t, l.Lines()...), Config{}, after(2)); len(notes) != 2 ||
		!strings.Contains(notes[0].Text, `chaos rule "slow"`) {
		t.Errorf("notes: got %+v, want two, the first about the chaos rule slow", notes)
	}
}

func TestGapShowsOnlyInTheGroupsOfItsProxy(t *testing.T) {
	var l logtest.Log
	for _, group := range []string{"mail", "search"} {
		m := l.Member("pod-a")
		m.In(group).Deliver(1, 0, 0, 1).Ack(2, "accept")
	}

	l.Member("pod-a").Crash(3)
	l.Member("pod-b").Deliver(1, 0, 0, 1).Ack(2, "accept")
	f := feedOf(t, l.Lines()...)
	f.cachedReport(after(5), &Config{})

	for group, want := range map[string]int{"mail": 1, "billing": 0} {
		if got := f.model.analysis.findingNotes(&query{group: group}, remedy.Target{}); len(got) != want {
			t.Errorf("%s has the notes %+v, want %d", group, got, want)
		}
	}
}

func TestSpooledLettersNeedALook(t *testing.T) {
	a := analysis{latest: &findings.Report{Topics: []findings.Topic{{Group: "billing", Spooled: 26}, {Group: "mail"}}}}
	for group, want := range map[string]int{"billing": 1, "mail": 0} {
		if got := a.spoolNotes(&query{group: group}); len(got) != want {
			t.Errorf("%s has the notes %+v, want %d", group, got, want)
		}
	}
}

func TestNewLettersAreThoseSinceTheStatedTime(t *testing.T) {
	const every, last = 5, 900
	var l logtest.Log
	for at := 0; at <= last; at += every {
		d := l.Member("pod-a").Deliver(float64(at), int64(at/every), int64(at/every), 1)
		d.Ack(float64(at)+1, "reject", logtest.Accepted, d.Letters())
	}

	summary := buildGroupSummary(feedOf(t, l.Lines()...).cachedReport(after(last+33), &Config{}), "billing", false)
	var want int64
	for at := 0; at <= last; at += every {
		if after(float64(at)+1).UnixMilli() >= summary.Since {
			want++
		}
	}

	if *summary.DeadLetters != want {
		t.Errorf("the page says %d letters since %d, want %d", *summary.DeadLetters, summary.Since, want)
	}
}

// A proxy keeps only its latest lines for a page that opens later, so a loss before those is not in the answers.
func TestPageSaysThatItBeginsLate(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Requests(0, 20, 40, logtest.EmptyFetches)
	for _, c := range []struct {
		firstNumber uint64
		at          float64
		want        bool
	}{{1, 60, false}, {500, 60, true}, {500, 700, false}} {
		e, err := story.Parse([]byte(l.Lines()[0]))
		if err != nil {
			t.Fatal(err)
		}
		e.Stream.Seq = c.firstNumber
		f := feedOf(t)
		f.applyBatch(source.Batch{CaughtUp: true}, []*story.Event{e}, false)
		if got := f.model.analysis.missesWindowStart(&findings.Report{From: after(0)}, after(c.at)); got != c.want {
			t.Errorf("%v s after a first line with the number %d: it begins late: %v, want %v",
				c.at, c.firstNumber, got, c.want)
		}
	}
}

func TestLossesComeBeforeSlowStart(t *testing.T) {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 0, 1).Ack(2, "reject")
	m.Limited(10, 130, "easing", `"policy":"rules","rule":"pause","all_members":true,"fit_lock":true`)

	kinds := kindsOf(attention(t, feedOf(t, l.Lines()...), Config{}, logtest.Time(135)))
	if lost := slices.Index(kinds, "lost"); lost < 0 || lost > slices.Index(kinds, "limited") {
		t.Errorf("got %v, want lost before limited", kinds)
	}
}
