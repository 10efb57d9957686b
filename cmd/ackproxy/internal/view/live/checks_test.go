package live

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

func TestChecksKeepAGroupWithoutMembers(t *testing.T) {
	t.Parallel()
	topic := func(group, name string, lag int64, keepsUp findings.CheckResult) findings.Topic {
		checks := map[findings.Question]findings.CheckResult{
			findings.Accounted: findings.OK,
			findings.Succeeds:  findings.OK,
			findings.KeepsUp:   keepsUp,
		}

		return findings.Topic{
			Group:   group,
			Topic:   name,
			Lag:     &lag,
			Checks:  checks,
			Reasons: map[findings.Question]string{findings.KeepsUp: "why"},
		}
	}

	topics := []findings.Topic{topic("billing", "orders", 1, findings.OK), topic("gone", "a", 2, findings.OK),
		topic("gone", "b", 3, findings.Found)}
	shown := groupsView{Rows: []groupView{{Group: "billing"}}, withMembers: map[string]bool{"billing": true}}

	got := visibleGroupChecks(topics, shown, "")
	if len(got) != 2 || got[1].Group != "gone" || *got[1].Lag != 5 ||
		got[1].Checks[findings.KeepsUp] != findings.Found || got[1].Reasons[findings.KeepsUp] != `Topic "b": why` {
		t.Errorf("checks: got %+v, want two groups, the second being gone with lag 5 and a finding", got)
	}
	if got := visibleGroupChecks(topics, shown, "bill"); len(got) != 1 {
		t.Errorf("checks with a filter: got %+v, want one group", got)
	}
}
