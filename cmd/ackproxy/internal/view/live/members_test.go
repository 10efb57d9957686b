package live

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func after(seconds float64) time.Time {
	return logtest.Start.Add(time.Duration(seconds * float64(time.Second)))
}

// A record is as old as its delivery, even if the page has only its latest Renews.
func TestAgeAcrossRenewals(t *testing.T) {
	lines := logtest.Long["renewals"](1200)
	for name, read := range map[string][]string{"all lines": lines, "the last lines": lines[1190:]} {
		m := newModel()
		feedLines(t, m, read...)
		member := m.cachedOverview(after(1203)).filterGroups("").Rows[0].List[0]
		if member.Oldest != 1203_000 || member.Late {
			t.Errorf("%s: got member %+v, want an age of 1203 s and not late", name, member)
		}

		runs, err := json.Marshal(m.windowView(m.windows.Values()[0], after(1203)).Runs)
		want := fmt.Sprintf(`[[0,0,"acquired",1,0,%d,0,false,%d]]`, after(1200+logtest.SidecarLock).UnixMilli(),
			logtest.Start.UnixMilli())
		if err != nil || string(runs) != want {
			t.Errorf("%s: got ranges %s and error %v, want %s", name, runs, err, want)
		}
	}
}

func clientsOf(v groupsView) (names []string) {
	for _, group := range v.Rows {
		for _, member := range group.List {
			names = append(names, member.Client)
		}
	}
	slices.Sort(names)
	return names
}

func TestAllMembersWithRates(t *testing.T) {
	m := newModel()
	offset := int64(0)
	for i := range 50 {
		p := logtest.Sidecar(fmt.Sprint("pod-", i))
		for second := range 120 {
			kind := "accept"
			if i == 7 && second%4 == 0 {
				kind = "reject"
			}
			p.Deliver(float64(second), offset, offset+1, 1).Ack(float64(second)+0.5, kind, logtest.Accepted)
			offset += 2
		}
		feedLines(t, m, p.Written()...)
	}

	s := m.cachedOverview(after(120))
	if all := s.filterGroups(""); len(clientsOf(all)) != 50 || all.Members != 50 || all.Omitted != 0 {
		t.Errorf("got %d of %d members and Omitted=%d, want all 50", len(clientsOf(all)), all.Members, all.Omitted)
	}

	for filter, want := range map[string]string{"pod-7": "map[accept:1.5 reject:0.5]", "POD-8": "map[accept:2]"} {
		list := s.filterGroups(filter).Rows[0].List
		if len(list) != 1 || fmt.Sprint(list[0].Rates) != want {
			t.Errorf("members for the filter %s: got %+v, want one with the rates %s", filter, list, want)
		}
	}

	if n := len(clientsOf(s.filterGroups("orders/0"))); n != 50 {
		t.Errorf("members for a partition filter: got %d, want 50", n)
	}
	if idle := m.cachedOverview(after(300)).filterGroups("pod-7").Rows[0].List[0]; len(idle.Rates) != 0 ||
		idle.Idle < 180_000 {
		t.Errorf("member after three minutes: got %+v, want no rates and at least 180 s idle", idle)
	}
}

func TestSearchReachesOmittedGroups(t *testing.T) {
	m := newModel()
	for i := range maxGroupRows + 5 {
		p := logtest.Sidecar(fmt.Sprintf("pod-%02d", i)).In(fmt.Sprintf("group-%02d", i))
		p.Deliver(float64(i)/100, 0, 0, 1)
		feedLines(t, m, p.Written()...)
	}

	s := m.cachedOverview(after(1))
	if all := s.filterGroups(""); all.Omitted != 5 || slices.Contains(clientsOf(all), "pod-54") {
		t.Errorf("got %d omitted groups and clients %q, want 5 and no pod-54", all.Omitted, clientsOf(all))
	}
	if found := clientsOf(s.filterGroups("group-54")); !slices.Equal(found, []string{"pod-54"}) {
		t.Errorf("search for group-54: got %q, want pod-54", found)
	}
}

func TestMembersOfEndedProxiesAreGone(t *testing.T) {
	m := newModel()
	m.proxyGone = func(stream string, _ time.Time) bool { return stream == "silent/1" }
	for i, name := range []string{"alive", "stopped", "crashed", "silent"} {
		p := logtest.Sidecar(name)
		offset := int64(i)
		p.Deliver(1, offset, offset, 1).Ack(2, "accept", logtest.Accepted)
		p.Deliver(2, 10+offset, 10+offset, 1)
		switch name {
		case "stopped":
			p.Control(3, `"kind":"stop"`)
		case "crashed":
			p.Crash(3)
		}
		feedLines(t, m, p.Written()...)
	}

	if got := clientsOf(m.cachedOverview(after(4)).filterGroups("")); !slices.Equal(got, []string{"alive"}) {
		t.Errorf("listed clients: got %q, want only alive", got)
	}
}

// What the page asks for has a bounded size. Without the parameter, the answer has every event.
func TestExplainWithoutEvents(t *testing.T) {
	for name, write := range logtest.Long {
		lines := write(500)
		l := New(Config{Open: func(context.Context) source.Source {
			return source.NewReader(strings.NewReader(strings.Join(lines, "")), nil)
		}})

		ask := func(parameter string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			l.serveExplain(w, httptest.NewRequest("GET", "/explain?topic=orders&partition=0&offset=0"+parameter, nil))
			return w
		}

		for parameter, events := range map[string]int{"": len(lines), "&events=none": 0} {
			body := ask(parameter).Body.Bytes()
			var answer explainResponse
			err := json.Unmarshal(body, &answer)
			if err != nil || len(answer.Events) != events || answer.EventCount != len(lines) ||
				events == 0 && len(body) > 16<<10 {
				t.Errorf("explain %s%s: got %d bytes, %d of %d events and error %v, want %d of %d events, and at most 16 KiB without events",
					name, parameter, len(body), len(answer.Events), answer.EventCount, err, events, len(lines))
			}

			if d := answer.Deliveries[0]; name == "renewals" &&
				(d.HeldMs != 0 || d.Renewals != 500 || !d.Until.Equal(after(500+logtest.SidecarLock))) {
				t.Errorf("open delivery: got %+v, want no hold time, 500 renewals and a lock from the last renewal", d)
			}
		}

		if code := ask("&events=no").Code; code != 400 {
			t.Errorf("events=no: got status %d, want 400", code)
		}
	}
}

// The audit topic has the lines of a session and those of its records in different partitions.
func TestMemberLeavesInAnyOrderOfLines(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 0, 1).Ack(2, "accept", logtest.Accepted)
	p.Line("share.session", 5, `"request":{"closes_session":true},`+logtest.Accepted)
	p.Deliver(3, 1, 1, 1).Ack(4, "accept", logtest.Accepted)
	m := newModel()
	feedLines(t, m, p.Written()...)
	if got := clientsOf(m.cachedOverview(after(6)).filterGroups("")); len(got) > 0 {
		t.Errorf("listed clients: got %q, want none", got)
	}
}

func TestRemovedMemberIsMarked(t *testing.T) {
	var l logtest.Log
	bad, good := l.Member("pod-a"), l.Member("pod-b")
	bad.Deliver(1, 0, 0, 1).Ack(2, "accept")
	good.Deliver(1, 1, 1, 1).Ack(2, "accept")
	bad.Limited(3, 10, event.ReasonRule, `"rule":"bad-pod","pause":true,"leave":true,"all_members":true`)

	f := feedOf(t, l.Lines()...)
	f.cachedReport(after(11), &Config{})
	group := f.model.cachedOverview(after(11)).groups[0]
	if group.Members != 2 || group.Removed != 1 {
		t.Fatalf("got %+v, want two members, of which one is removed", group)
	}
	for _, m := range group.List {
		if m.Removed != (m.ID == bad.ID) {
			t.Errorf("got %+v, want only %s removed", m, bad.ID)
		}
	}
}

func TestRefusedAnomalyHasItsError(t *testing.T) {
	for verdict, wantRefused := range map[string]bool{logtest.Refused: true, logtest.Accepted: false} {
		var l logtest.Log
		l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(20, "accept", verdict, `"anomalies":["late_ack"]`)

		notes := attention(t, feedOf(t, l.Lines()...), Config{}, after(21))
		i := slices.IndexFunc(notes, func(n Note) bool { return n.Kind == "anomaly" })
		if i < 0 || notes[i].Refused != wantRefused || (wantRefused && notes[i].Error != "INVALID_RECORD_STATE") {
			t.Errorf("got %+v, want an anomaly that is refused with its error: %v", notes, wantRefused)
		}
	}
}
