package render

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

func TestNamesInARosterStayText(t *testing.T) {
	t.Parallel()
	const name = "\x1b[2J\t\n"
	status := &proxystatus.Status{
		Rules:  []proxystatus.RuleSet{{SHA256: name, InForce: []proxystatus.Rule{{Name: name}}}},
		Paused: []proxystatus.Pause{{Group: name, Rule: name}, {Group: name, Policy: name}}, PluginsDown: []string{name}, Failing: []string{name},
	}
	differs := []roster.Difference{{In: name, Own: []string{name}}, {In: roster.Rules, Theirs: []string{name}}}
	r := roster.Roster{Unread: []string{name}, Proxies: []roster.Proxy{
		{Name: name, Stream: name, Release: name, State: name, Status: status, Differs: differs}, {Name: name, LastStatus: status},
	}}
	if text := fmt.Sprint(RosterRows(&r), RosterScope(&r)); strings.ContainsAny(text, "\x1b\t\n") {
		t.Errorf("want no control characters in %q", text)
	}
}

func TestLettersOfAProxyThatIsGone(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		state    roster.State
		stopping bool
		want     string
	}{{roster.Stopped, true, "2 refused"}, {roster.Stopped, false, "unknown"}, {roster.Killed, true, "unknown"}, {roster.Silent, false, "unknown"}} {
		last := &proxystatus.Status{Stopping: c.stopping, Letters: []proxystatus.Letters{{Refused: 2}}}
		row := rosterRow(&roster.Proxy{State: c.state, LastStatus: last}, "a", time.Now())
		if got := row.Cells[len(row.Cells)-1].Text; got != c.want {
			t.Errorf("%s, with a last line %v: the letters are %q, want %q", c.state, c.stopping, got, c.want)
		}
	}
}
