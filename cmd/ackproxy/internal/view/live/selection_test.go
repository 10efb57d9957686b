package live

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// partOf returns a part that a new viewer gets.
func partOf[T any](t *testing.T, f *feed, q query, name string) (part T) {
	t.Helper()
	q.size = 5
	v := &viewer{feed: f, sent: map[string]json.RawMessage{}, query: q}
	if _, err := v.nextUpdate(after(28), &Config{About: func() About { return About{} }}); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(v.sent[name], &part); err != nil {
		t.Fatal(err)
	}
	return part
}

// manyGroups has 60 groups that have lost records, lost-59 the most, and 60 that hold some until second 30 or so.
func manyGroups(t *testing.T) *feed {
	var l logtest.Log
	for i := range 60 {
		m := l.Member("pod-a")
		m.Group = fmt.Sprintf("lost-%02d", i)
		m.Deliver(0, 0, int64(i), 1).Ack(1, "reject")
		m = l.Member("pod-a")
		m.Group = fmt.Sprintf("calm-%02d", i)
		m.Deliver(float64(i)/100, 0, 9, 1)
	}
	return feedOf(t, l.Lines()...)
}

func TestDirectoryHasEveryGroupInTrouble(t *testing.T) {
	f := manyGroups(t)
	got := partOf[directoryView](t, f, query{group: "calm-59"}, "directory")
	if want := 60 + maxGroupRows + 1; got.Total != 120 || got.Matching != 120 || len(got.Rows) != want {
		t.Fatalf("%d rows for %d of %d groups, want %d for all 120", len(got.Rows), got.Matching, got.Total, want)
	}
	if first, last := got.Rows[0].Group, got.Rows[len(got.Rows)-1].Group; first != "lost-59" || last != "calm-59" {
		t.Errorf("the rows go from %s to %s, want from the most urgent, lost-59, to the selected, calm-59", first, last)
	}

	got = partOf[directoryView](t, f, query{group: "lost-00", filter: "CALM-58"}, "directory")
	if len(got.Rows) != 1 || got.Rows[0].Group != "calm-58" || got.Total != 120 {
		t.Errorf("a search gives %+v, want calm-58 alone of 120", got)
	}
}

func TestOtherGroupsDoNotCrowdOutTheSelected(t *testing.T) {
	f := manyGroups(t)
	for group, want := range map[string]string{"lost-00": "lost", "calm-59": "lock_ending"} {
		notes := partOf[[]Note](t, f, query{group: group}, "attention")
		// it concerns all
		notes = slices.DeleteFunc(notes, func(n Note) bool {
			return n.Kind == string(findings.LogIncomplete) && n.Group == ""
		})
		if got := kindsOf(notes); !slices.Equal(got, []string{want}) {
			t.Errorf("%s has the notes %q, want only %s", group, got, want)
		}
	}

	if got := partOf[struct{ Late int }](t, f, query{group: "calm-59"}, "windows"); got.Late != 1 {
		t.Errorf("%d partitions have a lock that is about to expire, want the group's one", got.Late)
	}
	if got := partOf[ratesView](t, f, query{group: "gone"}, "rates"); got.Group != "gone" {
		t.Errorf("an idle group has the rates of %q, want its own", got.Group)
	}
}

func TestSummaryTellsUnknownFromZero(t *testing.T) {
	t.Parallel()
	topics := []findings.Topic{
		{Group: "billing", Lag: new(int64(5)), DeadLettered: 2, OldestWaitingMs: 9000},
		{Group: "billing", DeadLettered: 1},
		{Group: "mail", Lag: new(int64(0))},
		{Group: "search", DeadLettered: 40},
	}

	for i := range topics {
		topics[i].Checks = map[findings.Question]findings.CheckResult{
			findings.Accounted: findings.OK,
			findings.Succeeds:  findings.OK,
			findings.KeepsUp:   findings.OK,
		}
	}

	text := func(n *int64) string {
		if n == nil {
			return "unknown"
		}
		return fmt.Sprint(*n)
	}

	for _, c := range []struct {
		group string
		lines int64
		want  string
	}{
		{"billing", 1, "lag 5 without 1 topics, oldest 9000, letters 3"},
		{"mail", 1, "lag 0 without 0 topics, oldest 0, letters 0"},
		{"mail", 0, "lag 0 without 0 topics, oldest 0, letters unknown"},
		{"search", 1, "lag unknown without 1 topics, oldest 0, letters 40"},
		{"gone", 1, "lag unknown without 0 topics, oldest 0, letters unknown"},
	} {
		v := buildGroupSummary(&findings.Report{Topics: topics, Lines: c.lines}, c.group, false)
		got := fmt.Sprintf("lag %s without %d topics, oldest %d, letters %s",
			text(v.Lag), v.TopicsWithoutLag, v.OldestWaitingMs, text(v.DeadLetters))
		if got != c.want {
			t.Errorf("%s with %d lines: %s, want %s", c.group, c.lines, got, c.want)
		}
	}
}

func TestProxiesOfOtherGroupsShowOnlyIfTheyNeedALook(t *testing.T) {
	t.Parallel()
	all := roster.Roster{Proxies: []roster.Proxy{
		{Name: "silent", Groups: []string{"mail"}, Concerns: []roster.Concern{roster.NotSeen}},
		{Name: "other", Groups: []string{"mail"}},
		{Name: "own", Groups: []string{"billing"}},
	}}

	var names []string
	for _, row := range buildProxiesView(all, &query{group: "billing"}, false).Rows {
		names = append(names, row.Cells[0].Text)
	}

	if got, want := strings.Join(names, " "), "silent own"; got != want {
		t.Errorf("proxies shown: got %q, want %q", got, want)
	}
}
