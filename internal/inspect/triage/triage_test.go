package triage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestMembersThatHaveJustDiedAreNotSteady(t *testing.T) {
	now := time.Now()
	for ago, want := range map[time.Duration]State{2 * time.Minute: Ongoing, time.Hour: Steady} {
		gone := findings.Finding{
			Group:   "billing",
			Kind:    findings.Behind,
			Ongoing: true,
			Since:   now.Add(-ago),
			Causes:  map[ledger.Cause]int64{findings.CauseNoMembers: 700},
		}

		r := &findings.Report{
			Lines:    1,
			To:       now,
			Findings: []findings.Finding{gone},
			Topics:   []findings.Topic{{Group: "billing"}},
		}

		if got := Groups(r)[0].State; got != want {
			t.Errorf("after %v: %s, want %s", ago, got, want)
		}
	}
}

func TestRejectsThatHaveJustBegunAreNotSteady(t *testing.T) {
	now := time.Now()
	topic := findings.Topic{Group: "billing"}
	for i := range topic.Timeline.Accepted {
		topic.Timeline.Accepted[i] = 100
	}

	for ago, want := range map[time.Duration]State{20 * time.Minute: Ongoing, 54 * time.Minute: Steady} {
		lost := findings.Finding{
			Group:   "billing",
			Kind:    findings.Lost,
			Ongoing: true,
			Since:   now.Add(-ago),
			Records: 40,
			Causes:  map[ledger.Cause]int64{ledger.CauseRejected: 40},
		}

		r := &findings.Report{
			Lines:    1,
			From:     now.Add(-time.Hour),
			To:       now,
			Findings: []findings.Finding{lost},
			Topics:   []findings.Topic{topic},
		}

		if got := Groups(r)[0].State; got != want {
			t.Errorf("since %v: %s, want %s", ago, got, want)
		}
	}
}

func TestOrder(t *testing.T) {
	r := &findings.Report{Lines: 1, Findings: []findings.Finding{
		{Group: "over", Kind: findings.Failing, Records: 9000, Topic: "orders"},
		{Group: "large", Kind: findings.Failing, Records: 9000},
		{Group: "small", Kind: findings.Outlier, Records: 5, Ongoing: true, Proxy: "pod-a"},
		{
			Group:   "large",
			Kind:    findings.Behind,
			Records: 50,
			Ongoing: true,
			Causes:  map[ledger.Cause]int64{findings.CauseTooSlow: 50},
		},
		{
			Group:   "abandoned",
			Kind:    findings.Behind,
			Records: 700,
			Ongoing: true,
			Causes:  map[ledger.Cause]int64{findings.CauseNoMembers: 700},
		},
		{
			Group:   "usual",
			Kind:    findings.Lost,
			Records: 60,
			Ongoing: true,
			Causes:  map[ledger.Cause]int64{ledger.CauseRejected: 60},
		},
	}}

	for _, name := range []string{"abandoned", "healthy", "large", "over", "small", "usual"} {
		r.Topics = append(r.Topics, findings.Topic{Group: name})
	}

	var got []string
	for _, g := range Groups(r) {
		got = append(got, fmt.Sprintf("%s %s %d %s", g.Group, g.State, g.Records, g.Cause))
	}

	want := []string{"large ongoing 50 too slow", "small ongoing 5 pod-a", "over ended 9000 orders",
		"abandoned steady 700 no members", "usual steady 60 rejected", "healthy ok 0 "}
	if !slices.Equal(got, want) {
		t.Errorf("rows: got %q, want %q", got, want)
	}
}

func TestSteadyLossShowsBehindWhatHasEnded(t *testing.T) {
	r := &findings.Report{Lines: 1, Topics: []findings.Topic{{Group: "billing"}}, Findings: []findings.Finding{
		{Group: "billing", Kind: findings.Repeated, Records: 7},
		{
			Group:   "billing",
			Kind:    findings.Lost,
			Records: 60,
			Ongoing: true,
			Causes:  map[ledger.Cause]int64{ledger.CauseRejected: 60},
		},
	}}

	g := Groups(r)[0]
	if g.State != Ended || g.Records != 7 || !slices.Equal(g.AlsoSteady, []findings.Kind{findings.Lost}) {
		t.Errorf("row: got %+v, want ended with 7 records, and lost as also steady", g)
	}
}

func TestRowSpansAllThatHasEnded(t *testing.T) {
	r := &findings.Report{Lines: 1, Topics: []findings.Topic{{Group: "billing"}}, Findings: []findings.Finding{
		{Group: "billing", Kind: findings.Broker, Since: time.Unix(300, 0), Until: time.Unix(330, 0)},
		{Group: "billing", Kind: findings.Failing, Since: time.Unix(100, 0), Until: time.Unix(120, 0)},
		{Group: "billing", Kind: findings.Unseen, Until: time.Unix(400, 0)},
	}}
	if g := Groups(r)[0]; g.Since.Unix() != 100 || g.Until.Unix() != 400 {
		t.Errorf("row: got %+v, want it to span 100 to 400 s", g)
	}
}

func TestLossIsNotSteadyBesideDeadLetters(t *testing.T) {
	lost := findings.Finding{
		Group:   "billing",
		Kind:    findings.Lost,
		Ongoing: true,
		Records: 5,
		Causes:  map[ledger.Cause]int64{ledger.CauseRejected: 5},
	}

	r := &findings.Report{
		Lines:    1,
		Topics:   []findings.Topic{{Group: "billing", DeadLettered: 100}},
		Findings: []findings.Finding{lost},
	}
	if got := Groups(r)[0].State; got != Ongoing {
		t.Errorf("the group is %s, want %s", got, Ongoing)
	}
}

func TestSolvedOnlyIfDeliberateLimitsRemain(t *testing.T) {
	now := time.Now()
	limit := func(reason ledger.Cause) findings.Finding {
		return findings.Finding{
			Kind:    findings.Limited,
			Ongoing: true,
			Since:   now,
			Causes:  map[ledger.Cause]int64{reason: 0},
		}
	}

	rule := limit(event.ReasonRule)
	ended := findings.Finding{Kind: findings.Outlier, Until: now}
	for name, c := range map[string]struct {
		findings []findings.Finding
		want     bool
	}{
		"a rule":                {[]findings.Finding{rule, ended}, true},
		"slow start":            {[]findings.Finding{limit(event.ReasonEasing), ended}, true},
		"redeliveries beside":   {[]findings.Finding{rule, ended, {Kind: findings.Repeated, Ongoing: true}}, true},
		"only redeliveries":     {[]findings.Finding{rule, {Kind: findings.Repeated, Ongoing: true}}, false},
		"no earlier problem":    {[]findings.Finding{rule}, false},
		"the problem continues": {[]findings.Finding{rule, {Kind: findings.Outlier, Ongoing: true}}, false},
		"a loss continues": {
			[]findings.Finding{rule, ended, {Kind: findings.Lost, Ongoing: true, Records: 9}},
			false,
		},
		"a policy is down": {[]findings.Finding{rule, limit(event.ReasonPolicyDown), ended}, false},
	} {
		report := &findings.Report{To: now, Topics: []findings.Topic{{}}, Findings: c.findings}
		if got := Groups(report)[0].IsSolved(report); got != c.want {
			t.Errorf("%s: solved is %t, want %t", name, got, c.want)
		}
	}
}
