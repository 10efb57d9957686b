package render

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestNamesInARosterStayText(t *testing.T) {
	t.Parallel()
	const name = "\x1b[2J\t\n"
	status := &proxystatus.Status{
		Rules:       []proxystatus.RuleSet{{SHA256: name, InForce: []proxystatus.Rule{{Name: name}}}},
		Paused:      []proxystatus.Pause{{Group: name, Rule: name}, {Group: name, Policy: name}},
		PluginsDown: []string{name},
		Failing:     []string{name},
	}

	differs := []roster.Difference{{In: name, Own: []string{name}}, {In: roster.Rules, Theirs: []string{name}}}
	r := roster.Roster{Unread: []string{name}, Proxies: []roster.Proxy{
		{
			Name:    name,
			Stream:  name,
			Release: name,
			State:   name,
			Status:  status,
			Differs: differs,
		}, {Name: name, LastStatus: status},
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
	}{
		{roster.Stopped, true, "2 refused"},
		{roster.Stopped, false, "unknown"},
		{roster.Killed, true, "unknown"},
		{roster.Silent, false, "unknown"},
	} {
		last := &proxystatus.Status{Stopping: c.stopping, Letters: []proxystatus.Letters{{Refused: 2}}}
		row := rosterRow(&roster.Proxy{State: c.state, LastStatus: last}, "a", time.Now(), nil)
		if got := row.Cells[len(row.Cells)-1].Text; got != c.want {
			t.Errorf("%s, with a last line %v: the letters are %q, want %q", c.state, c.stopping, got, c.want)
		}
	}
}

func TestEachConcernHasAReason(t *testing.T) {
	t.Parallel()
	// The marked cell of these names the groups, the plugins or the letters.
	speakForThemselves := []roster.Concern{roster.GroupsPaused, roster.PluginsDown, roster.DeadLettersWait,
		roster.DeadLettersRefused}

	manual, err := os.ReadFile("../../../../../docs/reference/status.md")
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range testkit.Constants(t, "../../../../../internal/inspect/roster", "Concern") {
		concern := roster.Concern(name)
		p := roster.Proxy{State: roster.Silent, Concerns: []roster.Concern{concern}}
		if concernText(concern, &p) == "" && !slices.Contains(speakForThemselves, concern) {
			t.Errorf("the concern %s gives a ! without a reason: add its text to concernText, in cmd/ackproxy/internal/view/render/roster.go", name)
		}

		cells := RosterRows(&roster.Roster{Proxies: []roster.Proxy{p}})[0].Cells
		if !slices.ContainsFunc(cells[1:], func(c Cell) bool { return c.Marked }) {
			t.Errorf("the concern %s marks no column: name it in one of the cells of a row, in cmd/ackproxy/internal/view/render/roster.go", name)
		}
		if !strings.Contains(string(manual), "`"+name+"`") {
			t.Errorf("docs/reference/status.md does not list the concern %s", name)
		}
	}
}
