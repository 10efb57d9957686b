package report

import (
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const oddGroup = `-it's $(odd)`

// sevenIncidents has groups whose work fails, one of them paused, a bad pod, late batches, and two hanging members.
func sevenIncidents() *logtest.Log {
	l := &logtest.Log{Version: "0.9.0"}
	next := map[string]int64{}
	deliver := func(m logtest.Consumer, at float64, size int64) *logtest.Delivery {
		key := m.Group + string(rune('0'+m.Partition))
		next[key] += size
		return m.Deliver(at, next[key]-size, next[key]-1, 1)
	}

	member := func(group, pod string) logtest.Consumer {
		m := l.Member(pod)
		m.Group = group
		return m
	}

	work := func(m logtest.Consumer, from, to float64, ack string) {
		for at := from; at < to; at += 2 {
			deliver(m, at, 5).Ack(at+0.1, ack)
		}
	}

	for group, until := range map[string]float64{"payouts": 300, oddGroup: 300, "paused": 200} {
		work(member(group, "pod-a"), 0, 100, "accept")
		work(member(group, "pod-a"), 100, until, "reject")
	}

	member("paused", "pod-a").Limited(200, 300, event.ReasonRule, logtest.PauseByRule)
	member("payouts", "pod-a").Limited(10, 20, event.ReasonRule, logtest.CapByRule).End(20)
	for pod, ack := range map[string]string{"pod-a": "accept", "pod-b": "accept", "pod-c": "release"} {
		work(member("thumbnails", pod), 0, 300, ack)
	}

	for at := 0.0; at < 280; at += 25 {
		d := deliver(member("labels", "pod-a"), at, 120)
		d.Expire()
		d.Ack(at+20, "accept", logtest.Refused)
	}

	for group, partition := range map[string]int{"shipping": 1, "mail": 0} {
		work(member(group, "pod-a"), 0, 50, "accept")
		deliver(member(group, "pod-a"), 51, 1).Renew(300)
		peer := member(group, "pod-b")
		peer.Partition = partition
		work(peer, 52, 100+200*float64(partition), "accept")
	}
	return l
}

func TestSevenIncidentsFitOnTwoScreens(t *testing.T) {
	clitest.UseUTF8(t)
	out := clitest.RunWithStdin(sevenIncidents().String(), "report", "-").Out
	t.Log(out)

	if lines := strings.Count(out, "\n"); lines > 100 || strings.Contains(out, "Timeline") {
		t.Errorf("the report has %d lines, want at most 100, and no timeline", lines)
	}

	fixes := clitest.Suggested(t, strings.ReplaceAll(out, "  Fix: ", "  "))
	for _, want := range [][]string{
		{"pause", "payouts"},
		{"pause", "--", oddGroup},
		{"pause", "thumbnails", "--pod", "pod-c"},
	} {
		if !slices.ContainsFunc(fixes, func(words []string) bool { return slices.Equal(words, want) }) {
			t.Errorf("want the command %q among %q", want, fixes)
		}
	}

	if len(fixes) != 6 {
		t.Errorf("got %d commands, want one for each group that is not paused", len(fixes))
	}
	if !strings.Contains(out, "failing (topic orders), limited (rule database-down)") {
		t.Error("want the cause in the row of the paused group")
	}
	if verdict := strings.Index(out, " findings in "); strings.Index(out, `Rule "database-down"`) > verdict ||
		strings.Index(out, `Rule "small"`) < verdict {
		t.Error("want the pause in force before the verdict, and the limit that has ended after it")
	}

	for _, flags := range [][]string{{"--all"}, {"--group", "labels"}} {
		if out := clitest.RunWithStdin(sevenIncidents().String(),
			append([]string{"report", "-"}, flags...)...).Out; !strings.Contains(out, `Timeline of group "labels"`) {
			t.Errorf("%q: want a timeline in\n%s", flags, out)
		}
	}
}

func TestGroupWithALongWaitHasARow(t *testing.T) {
	allOK := map[findings.Question]findings.CheckResult{
		findings.Accounted: findings.OK,
		findings.Succeeds:  findings.OK,
		findings.KeepsUp:   findings.OK,
	}

	d := &document{Report: &findings.Report{Topics: []findings.Topic{
		{Group: "labels", Checks: allOK, Lag: new(int64(774)), OldestWaitingMs: 173_000, LagTrend: findings.Falls},
		{Group: "mail", Checks: allOK, Lag: new(int64(5)), OldestWaitingMs: 60_000},
	}}}

	d.Groups = triage.Groups(d.Report)
	var out strings.Builder
	(&printer{w: &out, width: textWidth}).printTriageTable(d)

	if text := out.String(); !strings.Contains(text, "a record has waited 2 min 53 s, lag 774, falling") ||
		!strings.Contains(text, "All checks OK: mail.") || d.Groups[0].State != triage.OK {
		t.Errorf("want a row for labels, whose state stays ok, and only mail as all ok:\n%s", text)
	}
}
