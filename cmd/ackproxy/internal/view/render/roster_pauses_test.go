package render

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestPausedGroupIsNamedWithOrWithoutMembers(t *testing.T) {
	t.Parallel()
	now := time.Now()
	rule := proxystatus.Rule{Name: "stop", Groups: []string{"billing"}, PausesGroups: true}
	rule.Until = now.Add(25 * time.Minute)
	rules := []proxystatus.RuleSet{{InForce: []proxystatus.Rule{rule}}}
	r := roster.Roster{Time: now, Proxies: []roster.Proxy{{Name: "a", Status: &proxystatus.Status{Rules: rules}}}}
	wantCells := func(want ...string) {
		t.Helper()
		var got []string
		for _, row := range RosterRows(&r) {
			got = append(got, row.Cells[slices.Index(RosterColumns, "paused")].Text)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the paused groups %q, want %q", got, want)
		}
	}
	wantCells("billing (rule stop, no member seen, for another 25 min)")

	paused := []proxystatus.Pause{{Group: "billing", Reason: event.ReasonRule, Rule: "stop", AllMembers: true}}
	r.Proxies = append(r.Proxies, roster.Proxy{Name: "b", Status: &proxystatus.Status{Rules: rules, Paused: paused}})
	wantCells("none", "billing (rule stop, for another 25 min)")
}

func TestPauseForDeadLettersNamesItsCause(t *testing.T) {
	t.Parallel()
	const cause = "dlq.orders: UNKNOWN_TOPIC_OR_PARTITION"
	status := &proxystatus.Status{Paused: []proxystatus.Pause{{Group: "billing", Policy: "dlq", Cause: cause}}}
	r := roster.ForLocalProxy("a", "", status, false, time.Now())
	if got := fmt.Sprint(RosterRows(&r)[0].Remarks); !strings.Contains(got, cause) {
		t.Errorf("got the remarks %s, want the cause %q", got, cause)
	}
}

func TestUncertainDeadLettersInTheSpoolAreCounted(t *testing.T) {
	t.Parallel()
	got := spoolsText([]proxystatus.Letters{{UncertainDenied: 2}, {UncertainDenied: 1}}, 0, time.Now())
	if want := "3 uncertain (their topic denies access)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
