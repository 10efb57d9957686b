package rules

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

func (o outcome) lastLine() string {
	lines := strings.Split(strings.TrimSpace(o.text), "\n")
	return lines[len(lines)-1]
}

func TestLastLineClaimsOnlyWhatIsConfirmed(t *testing.T) {
	t.Parallel()
	const rule = "{name: slow, match: {group: payouts, type: fetch}, do: {max_records: 1}}"
	for groupOfA, want := range map[string]string{
		"payouts": "The change is confirmed only on a. Members behind b may still have the earlier rules.",
		"mail":    "No proxy that is known to serve the group has responded",
	} {
		file := rulesFile(t, noRules)
		admin := serve(t, map[string]func() any{"/status": func() any {
			a := standIn("a", []byte(textOf(t, file)))
			a.Groups = []string{groupOfA}
			a.Status.Groups[0].Name = groupOfA
			b := standIn("b", []byte(noRules))
			b.State, b.LastStatus, b.Status = roster.Silent, b.Status, nil
			return roster.Roster{Basis: roster.FromHeartbeats, Proxies: []roster.Proxy{a, b}}
		}})

		for _, command := range [][]string{
			{"pause", "payouts"}, {"resume", "payouts"}, {"rules", "add", rule}, {"rules", "remove", "slow"},
		} {
			got := execute(append(command, "--rules", file, admin)...)
			claimsEffect := strings.Contains(got.text, "is paused") || strings.Contains(got.text, "is resumed")
			if got.status != 0 || claimsEffect || !strings.HasPrefix(got.lastLine(), want) {
				t.Errorf("%q, while a serves %s and b is silent: got status %d and\n%s\nwant 0 and the last line %q",
					command, groupOfA, got.status, got.text, want)
			}
		}
	}
}

func TestResumeBesideARemoval(t *testing.T) {
	t.Parallel()
	file := rulesFile(t,
		"rules:\n  - {name: out, match: {group: payouts, type: fetch, client_id: w3}, do: {pause: true}}\n")
	admin := serve(t, map[string]func() any{"/status": func() any {
		a := standIn("a", []byte(textOf(t, file)))
		return roster.Roster{Basis: roster.FromHeartbeats, Proxies: []roster.Proxy{a}}
	}})

	execute("pause", "payouts", "--rules", file, admin).want(t, 0)
	execute("resume", "payouts", "--dry-run", "--rules", file, admin).want(t, 0, "To let the removed members rejoin")
	got := execute("resume", "payouts", "--rules", file, admin)
	got.want(t, 0, "Group payouts is resumed, except for the members that out has removed.")

	_, command, _ := strings.Cut(got.lastLine(), ": ackproxy ")
	execute(strings.Fields(command)...).want(t, 0, "-  - {name: out")
}

func TestResumeBesideARemovalOfAllMembers(t *testing.T) {
	t.Parallel()
	file := rulesFile(t,
		"rules:\n  - {name: out, match: {group: payouts, type: fetch, client_id: '*'}, do: {pause: true}}\n")
	admin := serve(t, map[string]func() any{"/status": func() any {
		a := standIn("a", []byte(textOf(t, file)))
		return roster.Roster{Basis: roster.FromHeartbeats, Proxies: []roster.Proxy{a}}
	}})

	execute("pause", "payouts", "--rules", file, admin).want(t, 0)
	got := execute("resume", "payouts", "--rules", file, admin)
	if strings.Contains(got.text, "is resumed") || !strings.Contains(got.text, "the rule out still pauses payouts") {
		t.Errorf("got\n%s\nwant a warning that the rule still pauses the group", got.text)
	}
}
