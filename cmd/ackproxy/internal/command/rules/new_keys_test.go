package rules

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/util/release"
)

// No key is newer than release.Baseline yet, so the test makes one up.
func TestRuleWithAKeyOfALaterRelease(t *testing.T) {
	t.Parallel()
	document, _ := ruleedit.Parse([]byte(noRules))
	entry, _ := (&ruleedit.Pause{Group: "payouts"}).Entry()
	entry.Requirements = []rules.Key{{Name: "later", Since: release.Parse("0.99.0")}}

	for _, c := range []struct {
		version, group string
		force          bool
		want           string
	}{
		{version: "0.99.0", group: "payouts", want: "no message"},
		{version: "0.15.0", group: "payouts", force: true, want: `b (0.15.0) would refuse the whole file for "later"`},
		{version: "0.15.0", group: "mail", want: "if it reads another file, add --force"},
		{version: "0.15.0", group: "mail", force: true, want: "no message"},
		{version: "dev", group: "payouts", want: "not known whether b runs one"},
	} {
		a := standIn("a", document.Bytes)
		a.Release = "0.99.0"
		b := standIn("b", document.Bytes)
		b.Release = c.version
		b.Groups = []string{c.group}
		b.Status.Groups[0].Name = c.group

		var messages strings.Builder
		cmd := &cobra.Command{}
		cmd.SetErr(&messages)
		e := edit{options: &options{force: c.force}, out: &output{cmd: cmd}, before: document, after: document}
		e.change.add = []*ruleedit.Entry{entry}
		e.initial = snapshotFromRoster(roster.Roster{Basis: roster.FromHeartbeats, Proxies: []roster.Proxy{a, b}}, nil)

		if err := e.checkProxyVersionsSupportRule(entry); err != nil {
			fmt.Fprint(&messages, err)
		}
		if got := cmp.Or(messages.String(), "no message"); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
