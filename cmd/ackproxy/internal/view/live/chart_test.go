package live

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestLabelsOfLimits(t *testing.T) {
	report := &findings.Report{}
	for want, terms := range map[string]limitlog.Terms{
		"Group paused by a rule":                            {Pause: true, AllMembers: true},
		`Members on proxy "pod-a" removed by a rule`:        {Pause: true, Leave: true, AllMembers: true},
		`Members on proxy "pod-a" rate-limited by a rule`:   {RatePerMember: 3, AllMembers: true},
		`Client "worker-1" limited in batch size by a rule`: {MaxRecords: 5},
	} {
		terms.Group, terms.Reason = "billing", event.ReasonRule
		l := findings.FetchLimit{
			Terms:   terms,
			State:   limitlog.Active,
			Proxies: []string{"pod-a"},
			Members: []event.LimitedMember{{ClientID: "worker-1"}},
		}
		if got := limitLabel(&l); got != want {
			t.Errorf("limitLabel: got %q, want %q", got, want)
		}
		report.Limits = append(report.Limits, l)
	}

	if got := activeLimitLabelsByGroup(report)["billing"]; got != "paused" {
		t.Errorf("the list says %q, want the most severe limit: paused", got)
	}
}
