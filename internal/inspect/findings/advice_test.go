package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// rulesOf returns all rules that a report on a log suggests.
func rulesOf(l *Log, until float64) (rules string, r *Report) {
	r = reportOn(l.String(), ledger.Options{Until: Time(until)}, ledger.ExternalFacts{})
	for _, f := range r.Findings {
		if f.Remedy != nil {
			rules += strings.Join(f.Remedy.Rules, " ")
		}
	}
	return rules, r
}

// No job fails. From the time 100 on, a backlog fills the batches.
func TestBatchesThatOutlastTheLockGetNoPause(t *testing.T) {
	t.Parallel()
	serial := func(records int) float64 { return 0.7 * float64(records) }
	inBulk := func(int) float64 { return 15 }
	for name, c := range map[string]struct {
		version     string
		hold        func(records int) float64
		first, size int // of the batches before and after
		until       float64
		want        string
	}{
		"before any is finished": {"0.9.0", serial, 2, 100, 150, "fit_lock: true"},
		"afterwards":             {"0.9.0", serial, 2, 100, 400, "fit_lock: true"},
		"a build named dev":      {"dev", serial, 2, 100, 400, "fit_lock: true"},
		"work in bulk":           {"0.9.0", inBulk, 20, 100, 400, "max_records: "},
	} {
		l, w := &Log{Version: c.version}, newTraffic(1)
		m := l.Member("pod-a")
		for at := 0.0; at < 400; {
			size, every := c.first+int(at)%3*c.first*2, 9.0
			if at >= 100 {
				size, every = c.size, 13
			}

			d, hold := w.deliver(m, at, size), c.hold(size)
			if hold > 10 {
				d.Expire()
				d.Ack(at+hold, "accept", Refused)
			} else {
				d.Ack(at+hold, "accept")
			}
			at += every + 1
		}

		if rules, r := rulesOf(l, c.until); !strings.Contains(rules, c.want) || strings.Contains(rules, "pause") {
			t.Errorf("%s: got the rules %q, want %s and no pause: %+v", name, rules, c.want, r.Findings)
		}
	}
}

// A slowdown reaches pod-0 at the time 100, and its peers 20 s later.
func TestPodIsComparedWithItsPeersAsTheyAreNow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		peersHold float64
		takeOut   bool
	}{
		"the peers stay fast":              {0.05, true},
		"they are a little slower":         {2.6, false},
		"they have finished nothing since": {500, false},
	} {
		l, w := &Log{Version: "0.9.0", Lock: 600}, newTraffic(1)
		for pod := range 3 {
			for at := 0.1 * float64(pod); at < 240; {
				hold := 0.05
				if pod == 0 && at >= 100 {
					hold = 2.2
				} else if at >= 120 {
					hold = c.peersHold
				}
				w.deliver(l.Member(fmt.Sprint("pod-", pod)), at, 5).Ack(at+hold, "accept")
				at += max(hold, 1)
			}
		}

		for _, until := range []float64{140, 180, 240} {
			if rules, r := rulesOf(l, until); strings.Contains(rules, "take-out") != c.takeOut {
				t.Errorf("%s, at %v: got the rules %q, want a take-out: %v; %+v",
					name, until, rules, c.takeOut, r.Findings)
			}
		}
	}
}

func TestHangingMemberThatReadsAloneIsTakenOut(t *testing.T) {
	t.Parallel()
	for peerPartition, want := range map[int][]string{
		1:  {`proxy: "pod-a"}, do: {pause: true}`, `type: fetch}, do: {max_records: `},
		0:  {"change: reject"},
		-1: nil, // there is no peer
	} {
		l, own, other := &Log{Version: "0.9.0"}, newTraffic(1), newTraffic(2)
		own.work(l.Member("pod-a"), 0, 50, 2, 5, 0)
		own.deliver(l.Member("pod-a"), 51, 1).Renew(400)
		peer := l.Member("pod-b")
		peer.Partition = peerPartition

		switch peerPartition {
		case 0:
			own.work(peer, 52, 100, 1, 45, 0)
		case 1:
			other.work(peer, 0, 400, 2, 5, 0)
		}

		_, r := rulesOf(l, 400)
		found := ofKind(r, Blocked)
		if len(found) != 1 || (found[0].Remedy == nil) != (want == nil) {
			t.Fatalf("the peer reads partition %d: got %+v, want one finding with the rules %q",
				peerPartition, found, want)
		}

		for i, text := range want {
			if rules := found[0].Remedy.Rules; len(rules) != len(want) || !strings.Contains(rules[i], text) {
				t.Errorf("the peer reads partition %d: got the rules %q, want %q", peerPartition, rules, want)
			}
		}
	}
}

// The member of pod-c is busy, so that proxy limits no fetch.
func TestStatedRulesSayWhoHasALimit(t *testing.T) {
	t.Parallel()
	const has, lacks = `{"name":"database-down","note":"ask ops"}`, ``
	for name, c := range map[string]struct {
		statuses []string
		notOn    string
	}{
		"it has the rule":  {[]string{lacks, has}, ""},
		"it lacks it":      {[]string{lacks}, "pod-c"},
		"it has lost it":   {[]string{has, lacks}, "pod-c"},
		"it has a dry run": {[]string{`{"name":"database-down","dry_run":true}`}, "pod-c"},
	} {
		l, w := &Log{Version: "0.9.0"}, newTraffic(1)
		state := func(pod string, at float64, rules string) {
			l.Control(pod, at, `"kind":"status","status":{"rules":[{"policy":"rules","in_force":[`+rules+`]}]}`)
		}
		w.work(l.Member("pod-a"), 0, 50, 2, 5, 0)
		state("pod-a", 60, has)
		l.Member("pod-a").Limited(60, 900, event.ReasonRule, PauseByRule)
		w.deliver(l.Member("pod-c"), 51, 1).Renew(900)

		for i, rules := range c.statuses {
			state("pod-c", 59+float64(i), rules)
		}

		_, r := rulesOf(l, 900)
		if limit := r.Limits[0]; strings.Join(limit.NotOn, ",") != c.notOn ||
			c.notOn == "" && !strings.HasSuffix(limit.Text, `The rule's note: "ask ops".`) {
			t.Errorf("%s: got %q without the rule, and %q; want %q, and the note",
				name, limit.NotOn, limit.Text, c.notOn)
		}
	}
}

func TestEachPauseHasItsOwnNote(t *testing.T) {
	t.Parallel()
	l := &Log{Version: "0.11.0"}
	state := func(pod string, at float64, rules string) {
		l.Control(pod, at, `"kind":"status","status":{"rules":[{"policy":"rules","in_force":[`+rules+`]}]}`)
	}
	newTraffic(1).work(l.Member("pod-a"), 0, 50, 2, 5, 0)
	for i, note := range []string{"first", "", "third", "first"} {
		from := 60 + 22*float64(i)
		state("pod-a", from+0.5, `{"name":"database-down","note":"`+note+`"}`)
		state("another-team", from+1, `{"name":"database-down","note":"other"}`)
		l.Member("pod-a").Limited(from, from+20, event.ReasonRule, PauseByRule).End(from + 20)
		state("pod-a", from+19.5, "")
	}

	_, r := rulesOf(l, 200)
	var notes []string
	for _, limit := range r.Limits {
		notes = append(notes, limit.Note)
	}
	if got, want := strings.Join(notes, ","), "first,third,,first"; got != want {
		t.Errorf("notes, the latest first: got %q, want %q", got, want)
	}
}
