package report

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestReportBeginsWithAPause(t *testing.T) {
	clitest.UseUTF8(t)
	l := healthy()
	for _, pod := range []string{"pod-a", "pod-b"} {
		l.Member(pod).Limited(600, 1800, event.ReasonRule, logtest.PauseByRule+`,"until":`+l.Stamp(90000))
	}

	other := l.Member("pod-c")
	other.In("mail").Deliver(1790, 0, 0, 1).Ack(1791, "reject")
	const first = "Rule \"database-down\" has paused group \"billing\" on proxies \"pod-a\" and \"pod-b\" since " +
		"09:10:00, until\n2026-01-16 10:00:00.\n"
	for _, flags := range [][]string{
		{"--all"},
		{"--group", "billing"},
		{"--all", "--since", "5m"},
		{"--group", "billing", "--topic", "orders", "--since", "5m"},
	} {
		r := clitest.RunWithStdin(l.String(), append([]string{"report", "-"}, flags...)...)
		if !strings.HasPrefix(r.Out, first) {
			t.Errorf("%q: want it to begin with %q:\n%s", flags, first, r.Out)
		}
		for _, want := range []string{"limited (rule database-down)", "Backlog     Paused or limited  See LIMITED.",
			"seconds with deliveries paused: rule database-down",
			"To remove the rule when you no longer need it: ackproxy rules remove database-down"} {
			if !strings.Contains(r.Out, want) {
				t.Errorf("%q: want %q in\n%s", flags, want, r.Out)
			}
		}
	}

	if r := clitest.RunWithStdin(l.String(), "report", "-", "--group", "mail"); strings.Contains(r.Out,
		"database-down") {
		t.Errorf("want nothing about another group's pause:\n%s", r.Out)
	}

	d, kinds := parse(t, clitest.RunWithStdin(l.String(), "report", "-", "-o", "json"))
	if kinds != "limited lost" || len(d.Limits) != 1 || !d.Limits[0].Pause ||
		!d.Limits[0].Expires.Equal(logtest.Time(90000)) {
		t.Errorf("want limited and lost, and a pause that expires; got %q and %+v", kinds, d.Limits)
	}
}

func TestNamesInALimitStayText(t *testing.T) {
	m := logtest.Sidecar("a").In("g\x1b[2J")
	m.Client = "c\x1b[2J"
	m.Limited(1, 100, event.ReasonRule, `"rule":"r\u001b[2J","match":"m\u001b[2J","pause":true,"leave":true`)
	if r := clitest.RunWithStdin(m.String(), "report", "-"); strings.Contains(r.Out, "\x1b") ||
		!strings.Contains(r.Out, "[2J") {
		t.Errorf("want the names with escapes, got %q, %q", r.Out, r.Err)
	}
}

func TestLimitThatIsNoLongerReportedHasNotEnded(t *testing.T) {
	clitest.UseUTF8(t)
	m := logtest.Sidecar("a")
	m.Deliver(1, 0, 9, 1).Ack(2, "accept")
	m.Limited(60, 120, event.ReasonRule, logtest.PauseByRule)
	m.Control(600, `"kind":"digest"`)
	out := clitest.RunWithStdin(m.String(), "report", "-").Out
	if strings.Contains(out, "ended") || !strings.Contains(out, "g      unknown") ||
		!strings.Contains(out, "last reported 09:02:00") {
		t.Errorf("want the state unknown and the time of the last line, and nothing that has ended:\n%s", out)
	}
}
