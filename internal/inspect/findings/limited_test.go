package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// causes returns the findings with the causes of a backlog or a stall.
func causes(r *Report) string {
	var all []string
	for _, f := range r.Findings {
		text := string(f.Kind)
		for cause := range f.Causes {
			text += ":" + string(cause)
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

// pod-a has its last delivery at the time 100, and records keep arriving until the brokers are asked at 300.
func TestLimitExplainsABacklog(t *testing.T) {
	t.Parallel()
	const rule = event.ReasonRule
	for name, c := range map[string]struct {
		write      func(a Consumer)
		noMembers  bool
		want, text string
	}{
		"no limit": {write: func(Consumer) {}, want: "behind:not_fetching"},
		"a rule": {
			write: func(a Consumer) { a.Limited(100, 300, rule, PauseByRule) },
			want:  "limited:rule",
			text: `Rule "database-down" has paused group "billing" since ` +
				formatTimeOfDay(micros.FromTime(Time(100))) +
				", until the rule is removed.",
		},
		"the lag": {write: func(a Consumer) {
			a.Limited(100, 300, rule, PauseByRule)
		}, want: "limited:rule", text: `The lag is 2,000 records in topic "orders".`},
		"a policy": {write: func(a Consumer) { a.Limited(100, 300, event.ReasonPolicyDown, PauseForDLQ) },
			want: "limited:policy_down", text: `Policy "dlq" is down, so ackproxy has paused group "billing"`},
		"a dry run": {write: func(a Consumer) { a.Limited(100, 300, rule, PauseByRule+`,"dry_run":true`) },
			want: "behind:not_fetching", text: `Rule "database-down", in a dry run, would pause group "billing"`},
		"a drain": {write: func(a Consumer) {
			a.Limited(100, 300, event.ReasonDrain, PauseForDLQ)
		}, want: "behind:not_fetching"},
		"a cap": {write: func(a Consumer) {
			a.Limited(100, 300, rule, CapByRule)
		}, want: "limited:rule behind:not_fetching", text: "to 5 records per fetch"},
		"fit_lock": {write: func(a Consumer) { a.Limited(100, 300, rule, fitLockByRule) },
			want: "limited:rule behind:not_fetching"},
		"another group": {write: func(a Consumer) { a.In("mail").Limited(100, 300, rule, PauseByRule) },
			want: "limited:rule behind:not_fetching"},
		"just lifted": {write: func(a Consumer) {
			a.Limited(100, 295, rule, PauseByRule).End(295)
		}, want: "limited:rule", text: "within the last minute"},
		"lifted long ago": {write: func(a Consumer) { a.Limited(100, 150, rule, PauseByRule).End(150) },
			want: "limited:rule behind:not_fetching"},
		"no longer reported": {write: func(a Consumer) { a.Limited(100, 160, rule, PauseByRule) },
			want: "limited:rule behind:not_fetching", text: "may still be doing so"},
		"only on another proxy": {write: func(a Consumer) {
			a.Member("pod-b").Limited(100, 300, rule, PauseByRule)
			a.Requests(230, 290, 100, EmptyFetches)
		}, want: "limited:rule behind:not_fetching", text: `Proxy "pod-a" serves the group without this limit.`},
		"another member is taken out": {write: func(a Consumer) {
			a.Member("pod-b").Limited(100, 300, rule, PodByRule)
		},
			want: "limited:rule behind:not_fetching"},
		"the only member is taken out": {write: func(a Consumer) {
			a.Limited(100, 300, rule, PodByRule)
		}, noMembers: true,
			want: "limited:rule", text: "cannot rejoin"},
		"its heartbeats do not match": {write: func(a Consumer) {
			a.Limited(100, 300, rule, PodByRule+`,"leave_unseen":true`)
		}, noMembers: true,
			want: "limited:rule", text: "has not seen all of these members leave"},
		"its heartbeats pass another replica": {write: func(a Consumer) {
			a.Limited(100, 300, rule, PodByRule+`,"leave_unseen":true`)
			b := a.Member("pod-b")
			b.ID = a.ID
			b.Limited(100, 300, rule, PodByRule)
		}, noMembers: true, want: "limited:rule", text: "They cannot rejoin"},
		"one is taken out, and the other has stopped": {write: func(a Consumer) {
			a.Member("pod-b").Limited(90, 300, rule, PodByRule)
			a.Close(101, Accepted)
		}, noMembers: true, want: "limited:rule behind:no_members",
			text: `No other member is known to read topic "orders".`},
		"the successor of a stopped member is taken out": {write: func(a Consumer) {
			a.Close(101, Accepted)
			b := a.Member("pod-b")
			b.Deliver(110, 1000, 1000, 1).Ack(111, "accept")
			b.Limited(120, 300, rule, PodByRule)
		}, noMembers: true, want: "limited:rule"},
		"the members have died in a pause": {write: func(a Consumer) {
			a.Limited(100, 300, rule, PauseByRule)
		}, noMembers: true,
			want: "limited:rule behind:no_members"},
	} {
		l := thousandAccepted()
		a := l.Member("pod-a")
		c.write(a)
		a.Control(300, `"kind":"digest"`)

		outside := standing{at: 300, start: 1000, lag: 2000, end: 3000, arrive: 10}.brokers(a)
		if c.noMembers {
			outside.Brokers.Groups["billing"].Members = nil
		}

		for order, lines := range orders(l.Lines()) {
			r := read(t, New(ledger.Options{}), lines).Snapshot(outside)
			if got := causes(r); got != c.want || !strings.Contains(fmt.Sprint(r), c.text) || r.Checks[KeepsUp] == OK {
				t.Errorf("%s, %s: got %q, want %q with %q, and not keeps up, in\n%+v",
					name, order, got, c.want, c.text, r)
				break
			}
		}
	}
}

func TestKeepsUpUnderALimit(t *testing.T) {
	t.Parallel()
	slow, level := flow{arrive: 10, finish: 3, members: 1}, flow{arrive: 10, finish: 10, members: 1}
	for name, c := range map[string]struct {
		flow
		terms string
		to    float64
		want  string
	}{
		"a rate sets the pace":         {slow, RateByRule, 300, "finding limited:rule"},
		"a cap may not be the reason":  {slow, CapByRule, 300, "finding limited:rule behind:too_slow"},
		"no backlog":                   {level, RateByRule, 300, "finding limited:rule"},
		"no backlog, after the limit":  {level, RateByRule, 100, "ok limited:rule"},
		"too slow after the limit too": {slow, RateByRule, 100, "finding limited:rule behind:too_slow"},
	} {
		l := c.log(nil)
		limit := l.Member("pod-a").Limited(10, c.to, event.ReasonRule, c.terms)
		if c.to < 300 {
			limit.End(c.to)
		}
		r := reportOn(l.String(), ledger.Options{}, c.brokers())
		if got := fmt.Sprint(r.Checks[KeepsUp], " ", causes(r)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestLimitExplainsAStallInHindsight(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		proxy, terms string
		from, to     float64
		want, stall  string
	}{
		"all of it":    {"pod-a", PauseByRule, 100.5, 210, "limited:rule", ""},
		"a part of it": {"pod-a", PauseByRule, 100.5, 130, "limited:rule slow:stalled", "had no delivery for 90 s"},
		"another pod":  {"pod-b", PodByRule, 100.5, 210, "limited:rule slow:stalled", "had no delivery for 2 min"},
		"a dry run": {"pod-a", PauseByRule + `,"dry_run":true`, 100.5, 210, "slow:stalled",
			"had no delivery for 2 min"},
	} {
		q := newSteadyQueue()
		q.flow(30)
		q.Member(c.proxy).Limited(c.from+30, c.to+30, event.ReasonRule, c.terms).End(c.to + 30)
		q.resume(120, 120)
		q.flow(30)
		r := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{})
		all := fmt.Sprint(r)
		if got := causes(r); got != c.want || !strings.Contains(all, c.stall) ||
			c.stall == "" && strings.Contains(all, "had no delivery") {
			t.Errorf("%s: got %q, want %q with the stall %q in\n%+v", name, got, c.want, c.stall, r)
		}
	}
}

func TestLongJobInAPause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		behind int64 // offsets that were delivered after the job
		terms  string
		want   string
	}{
		"it blocks nothing": {500, PauseByRule, "limited:rule"},
		"a dry run":         {500, PauseByRule + `,"dry_run":true`, "blocked"},
		"a full window":     {1999, PauseByRule, "limited:rule blocked"},
	} {
		a := new(Log).Member("pod-a")
		a.Deliver(1, 0, 0, 1).Renew(200)
		a.Deliver(2, 1, c.behind, 1).Ack(3, "accept")
		a.Limited(4, 200, event.ReasonRule, c.terms)
		if got := causes(reportOn(a.String(), ledger.Options{}, ledger.ExternalFacts{})); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// An acknowledgement waits in its client for a fetch, and a rate makes fetches wait.
func TestRateDoesNotMakeAMemberSlow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		terms string
		hold  float64
		want  string
	}{
		"a dry run":        {RateByRule + `,"dry_run":true`, 2, "slow"},
		"a wait":           {RateByRule, 2, "limited:rule"},
		"more than a wait": {RateByRule, 8, "limited:rule slow"},
	} {
		a := new(Log).Member("pod-a")
		for i := range int64(200) {
			hold := 0.05
			if i >= 100 {
				hold = c.hold
			}
			a.Deliver(float64(i), i, i, 1).Ack(float64(i)+hold, "accept")
		}

		a.Limited(100, 200, event.ReasonRule, c.terms)
		if got := causes(reportOn(a.String(), ledger.Options{}, ledger.ExternalFacts{})); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCappedPeersMakeNoOutlier(t *testing.T) {
	t.Parallel()
	for terms, want := range map[string]string{CapByRule: "limited:rule", CapByRule + `,"dry_run":true`: "outlier"} {
		l, w := &Log{Lock: 60}, newTraffic(1)
		for at := 0.0; at < 200; at += 10 {
			w.deliver(l.Member("pod-a"), at, 500).Ack(at+9, "accept")
			w.deliver(l.Member("pod-b"), at+1, 5).Ack(at+1.1, "accept")
		}
		l.Member("pod-b").Limited(0, 200, event.ReasonRule, terms)
		if got := causes(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})); got != want {
			t.Errorf("%s: got %q, want %q", terms, got, want)
		}
	}
}

func TestPauseThatBeganBeforeThePeriod(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	l.Member("pod-a").Limited(100, 3000, event.ReasonRule, PauseByRule)

	for name, c := range map[string]struct {
		ledger.Options
		want int
	}{
		"since":         {ledger.Options{Since: Time(2000)}, 1},
		"a window":      {ledger.Options{Window: 10 * time.Minute}, 1},
		"its group":     {ledger.Options{Since: Time(2000), Group: "billing"}, 1},
		"another group": {ledger.Options{Group: "mail"}, 0},
		"another topic": {ledger.Options{Topic: "mail"}, 0},
		"before it":     {ledger.Options{Until: Time(90)}, 0},
	} {
		r := reportOn(l.String(), c.Options, ledger.ExternalFacts{})
		if len(r.Limits) != c.want || len(r.Findings) != c.want {
			t.Errorf("%s: want %d limits and findings in %+v", name, c.want, r)
		} else if c.want > 0 && (!r.Limits[0].Since.Equal(Time(100)) || r.Checks[KeepsUp] != Found) {
			t.Errorf("%s: want a pause since %v that answers keeps up, in %+v", name, Time(100), r)
		}
	}
}

func TestLossInAPauseIsNotItsEffect(t *testing.T) {
	a := new(Log).Member("pod-a")
	a.Deliver(1, 0, 9, 1).Ack(5, "reject")
	a.Limited(2, 30, event.ReasonRule, PauseByRule)
	if lost := ofKind(reportOn(a.String(), ledger.Options{}, ledger.ExternalFacts{}), Lost); len(lost) != 1 ||
		lost[0].EffectOf != "" {
		t.Errorf("want a loss that is no effect of the pause, got %+v", lost)
	}
}

func TestRuleThatOnlyDelaysIsNamed(t *testing.T) {
	a := new(Log).Member("pod-a")
	const notes = "rule skip makes no Release of a last delivery (orders/0); rule back; off delays the request; rule b delays the request"
	a.Deliver(1, 0, 9, 1).Ack(2, "release", Accepted,
		`"policy":[{"name":"rules","action":"pass","reason":"`+notes+`"},{"action":"delay","forward_ms":500}]`)
	got := strings.Join(reportOn(a.String(), ledger.Options{}, ledger.ExternalFacts{}).Notes, "\n")
	want := "Rule \"b\" delayed the acknowledgement for 10 records in topic \"orders\" (group \"billing\").\n" +
		`Rule "back; off" delayed the acknowledgement for 10 records in topic "orders" (group "billing").`
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Holds grow by half a second at the time 100, which a wait for a fetch explains. Only a backlog makes that a finding.
func TestBacklogOfALiftedRateMakesNoMemberSlow(t *testing.T) {
	t.Parallel()
	for lifted, want := range map[float64]int{99: 0, 30: 1} {
		a := new(Log).Member("pod-a")
		for i := range int64(200) {
			hold := 0.02
			if i >= 100 {
				hold = 0.5
			}
			a.Deliver(float64(i), i, i, 1).Ack(float64(i)+hold, "accept")
		}

		a.Limited(0, lifted, event.ReasonRule, RateByRule).End(lifted)
		outside := standing{at: 200, start: 200, lag: 2000, end: 2200, arrive: 10}.brokers(a)
		if got := ofKind(reportOn(a.String(), ledger.Options{}, outside), Slow); len(got) != want {
			t.Errorf("lifted at %v: want %d findings of the kind slow, got %+v", lifted, want, got)
		}
	}
}

// pod-a stops at the time 110 while its rule is in force. The log ends at 300.
func TestLimitOfAStoppedProxy(t *testing.T) {
	t.Parallel()
	const rule = event.ReasonRule
	for name, c := range map[string]struct {
		terms string
		then  func(successor Consumer)
		want  string
	}{
		"nobody serves the group": {PauseByRule, func(Consumer) {}, "unknown"},
		"a successor delivers": {PauseByRule, func(b Consumer) {
			b.Deliver(130, 1000, 1000, 1).Ack(131, "accept")
		}, "ended"},
		"a successor is idle": {PauseByRule, func(b Consumer) { b.Requests(230, 290, 100, EmptyFetches) }, "ended"},
		"another proxy has served it before": {PauseByRule, func(b Consumer) {
			b.Deliver(90, 1000, 1000, 1).Ack(91, "accept")
		},
			"unknown"},
		"another proxy has never had it": {PauseByRule, func(b Consumer) {
			b.Deliver(105, 1000, 1000, 1).Ack(106, "accept")
			b.Deliver(130, 1001, 1001, 1).Ack(131, "accept")
		}, "unknown"},
		"the fetches of a successor fail": {PauseByRule, func(b Consumer) {
			b.Requests(230, 290, 100, refused("ShareFetch", 6, "NOT_LEADER_OR_FOLLOWER", true))
		}, "unknown"},
		"the rule has selected the proxy": {PodByRule, func(b Consumer) {
			b.Deliver(130, 1000, 1000, 1).Ack(131, "accept")
		}, "unknown"},
		"a cap may have selected the proxy": {CapByRule, func(b Consumer) {
			b.Deliver(130, 1000, 1000, 1).Ack(131, "accept")
		}, "unknown"},
		"the selected proxy delivers again": {PodByRule, func(b Consumer) {
			b.Member("pod-a").Deliver(130, 1000, 1000, 1).Ack(131, "accept")
		},
			"ended"},
		"a late successor has the rule": {PauseByRule, func(b Consumer) {
			b.Limited(250, 300, rule, PauseByRule)
			b.Requests(250, 290, 100, EmptyFetches)
		}, "in_force unknown"},
		"the rule has selected other members": {strings.Replace(PauseByRule, `"all_members":true`,
			`"all_members":false`, 1),
			func(b Consumer) { b.Deliver(130, 1000, 1000, 1).Ack(131, "accept") }, "unknown"},
	} {
		l := thousandAccepted()
		l.Member("pod-a").Limited(100, 110, rule, c.terms).EndAtStop(110)
		b := l.Member("pod-b")
		c.then(b)
		b.Control(300, `"kind":"digest"`)

		var states []string
		for _, limit := range reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}).Limits {
			states = append(states, string(limit.State))
		}

		if got := strings.Join(states, " "); got != c.want {
			t.Errorf("%s: the limits are %q, want %q", name, got, c.want)
		}
	}
}

func TestLimitOfTheNextMemberExplainsAStall(t *testing.T) {
	t.Parallel()
	terms := strings.Replace(PodByRule, `"all_members":true`, `"all_members":false`, 1)
	q := newSteadyQueue()
	q.Limited(100.5, 140, event.ReasonRule, terms).EndAtStop(140)
	q.replace()
	q.Proxy = "pod-b"
	q.Limited(142, 210, event.ReasonRule, terms).End(210)
	q.resume(115, 115)
	q.flow(30)

	if r := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}); causes(r) != "limited:rule" {
		t.Errorf("got %q, want only the limit, in\n%+v", causes(r), r.Findings)
	}
}

func TestTrialsOfAPauseAreNoLimitsOfTheirOwn(t *testing.T) {
	t.Parallel()
	const trial = `"policy":"dlq","max_records":1,"all_members":true`
	l := thousandAccepted()
	a := l.Member("pod-a")
	a.Limited(100, 200, event.ReasonPolicyFailed, PauseForDLQ).End(200)
	a.Limited(110, 110, event.ReasonPolicyFailed, trial).End(110.1)
	a.Limited(200, 300, event.ReasonPolicyFailed, trial)
	a.Control(300, `"kind":"digest"`)

	var got []string
	for _, limit := range reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}).Limits {
		got = append(got, fmt.Sprint(limit.State, " pause=", limit.Pause))
	}

	if got, want := strings.Join(got, ", "), "in_force pause=false, ended pause=true"; got != want {
		t.Errorf("the limits are %q, want %q", got, want)
	}
}

func TestGroupThatIsScaledToZeroInAPauseHasNoStall(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Limited(100.5, 140, event.ReasonRule, PauseByRule).End(140)
	q.Close(110, Accepted)
	q.replace()
	q.resume(115, 115)
	q.flow(30)
	r := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{})
	if causes(r) != "limited:rule" || !strings.Contains(fmt.Sprint(r), "closed its session") {
		t.Errorf("got %q, want only the limit, and a remark on the closed session, in\n%+v", causes(r), r)
	}
}

func TestLimitsExcuseNoOtherStall(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*steadyQueue){
		"only the next member is limited": func(q *steadyQueue) {
			q.replace()
			q.Limited(90, 215, event.ReasonRule,
				strings.Replace(RateByRule, `"all_members":true`, `"all_members":false`, 1)).End(215)
		},
		"the member closes in a pause that follows the stall": func(q *steadyQueue) {
			q.Limited(190, 212, event.ReasonRule, PauseByRule).End(212)
			q.Close(200, Accepted)
			q.replace()
		},
	} {
		q := newSteadyQueue()
		meanwhile(q)
		q.resume(115, 115)
		q.flow(30)
		if r := reportOn(q.String(), ledger.Options{},
			ledger.ExternalFacts{}); causes(r) != "limited:rule slow:stalled" {
			t.Errorf("%s: got %q, want the limit and the stall, in\n%+v", name, causes(r), r.Findings)
		}
	}
}

const fitLockByRule = `"policy":"rules","rule":"fit","fit_lock":true,"all_members":true`

func TestStandingFitLockIsNoFinding(t *testing.T) {
	t.Parallel()
	l := new(Log)
	m := l.Member("pod-a")
	newTraffic(1).work(m, 0, 100, 1, 5, 0)
	m.Limited(0, 100, event.ReasonRule, fitLockByRule)
	r := expect(t, l, ledger.Options{}, ledger.ExternalFacts{}, "")
	if len(r.Limits) != 1 || r.Checks[KeepsUp] != NotChecked {
		t.Errorf("the report has %d limits, and keeps_up is %s; want 1, and not_checked without brokers",
			len(r.Limits), r.Checks[KeepsUp])
	}
}
