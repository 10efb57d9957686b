package limitlog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy/audit/event"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// limitsAt returns the limits at a time, in a form that a test can write.
func limitsAt(rs *Reports, now float64) string {
	seconds := func(at micros.Time) int64 { return int64(at.Sub(micros.FromTime(logtest.Start)) / micros.Second) }
	var all []string
	for _, l := range rs.Limits(Fleet{
		Now:      micros.FromTime(logtest.Time(now)),
		HasEnded: func(stream string) bool { return strings.HasPrefix(stream, "killed") },
		Serving:  func(string, micros.Time, micros.Time) []string { return nil },
	}) {
		all = append(all, fmt.Sprint(l.State, " ", seconds(l.From), "-", seconds(l.To)))
	}
	return strings.Join(all, ", ")
}

func reportsOf(lines []string) *Reports {
	rs := new(Reports)
	for _, line := range lines {
		rs.AddLine([]byte(line))
	}
	return rs
}

func TestLimitsAreJoined(t *testing.T) {
	pause := func(l *logtest.Log, proxy string, from, to float64) logtest.ReportedLimit {
		return l.Member(proxy).Limited(from, to, event.ReasonRule, logtest.PauseByRule)
	}
	for name, c := range map[string]struct {
		write func(*logtest.Log)
		want  string
	}{
		"repeated":           {func(l *logtest.Log) { pause(l, "a", 10, 600) }, "in_force 10-600"},
		"lifted":             {func(l *logtest.Log) { pause(l, "a", 10, 90).End(90) }, "ended 10-90"},
		"no longer repeated": {func(l *logtest.Log) { pause(l, "a", 10, 450) }, "unknown 10-430"},
		"killed":             {func(l *logtest.Log) { pause(l, "killed", 10, 600) }, "unknown 10-550"},
		"stopped":            {func(l *logtest.Log) { pause(l, "a", 10, 590).EndAtStop(590) }, "unknown 10-590"},
		"a successor": {func(l *logtest.Log) {
			pause(l, "a", 10, 90).EndAtStop(90)
			pause(l, "b", 120, 600)
		}, "in_force 10-600"},
		"a late successor": {func(l *logtest.Log) {
			pause(l, "a", 10, 90).EndAtStop(90)
			pause(l, "b", 400, 600)
		}, "in_force 400-600, unknown 10-90"},
		"twice": {func(l *logtest.Log) {
			pause(l, "a", 10, 90).End(90)
			pause(l, "a", 120, 600)
		}, "in_force 120-600, ended 10-90"},
		"lifted on only one": {func(l *logtest.Log) {
			pause(l, "a", 10, 600)
			pause(l, "b", 20, 90).End(90)
		}, "in_force 10-600"},
		"brief": {func(l *logtest.Log) {
			l.Member("a").Limited(10, 600, event.ReasonDrain, `"pause":true`)
		}, ""},
		"expired": {func(l *logtest.Log) {
			l.Member("a").Limited(10, 580, event.ReasonRule, logtest.PauseByRule+`,"until":`+l.Stamp(590))
		}, "ended 10-590"},
	} {
		l := new(logtest.Log)
		c.write(l)
		lines := l.Lines()
		for _, order := range []string{"forwards", "backwards"} {
			if got := limitsAt(reportsOf(lines), 600); got != c.want {
				t.Errorf("%s, %s: got %q, want %q", name, order, got, c.want)
			}
			slices.Reverse(lines)
		}
	}
}

func TestWindowKeepsTheStartOfALimitThatLasts(t *testing.T) {
	l := new(logtest.Log)
	l.Member("a").Limited(10, 90, event.ReasonRule, logtest.PauseByRule).EndAtStop(90)
	l.Member("b").Limited(100, 2000, event.ReasonRule, logtest.PauseByRule)
	l.Member("b").Limited(100, 200, event.ReasonRule, logtest.CapByRule).End(200)
	rs := reportsOf(l.Lines())
	rs.EvictBefore(micros.FromTime(logtest.Time(1400)), func(string) bool { return false })

	if got, want := limitsAt(rs, 2000), "in_force 10-2000"; got != want {
		t.Errorf("limits after the eviction: got %q, want %q", got, want)
	}

	rs.EvictBefore(micros.FromTime(logtest.Time(3000)), func(string) bool { return false })
	if len(rs.all) != 0 || rs.bytes != 0 {
		t.Errorf("%d reports and %d bytes are left, want none", len(rs.all), rs.bytes)
	}
}

func TestMemoryIsBounded(t *testing.T) {
	var rs Reports
	e := event.Event{
		Control: &event.Control{Kind: event.KindLimited, Reason: event.ReasonRule, Limit: &event.FetchLimit{}},
	}
	const size = 1 << 16

	for i := range 4 * maxBytes / size {
		e.Control.Limit.Group = fmt.Sprint(i, strings.Repeat("g", size))
		rs.Add(&e)
	}

	if kept := len(rs.all) * size; kept == 0 || kept > maxBytes {
		t.Errorf("%d bytes of names are kept, want some, and at most %d", kept, maxBytes)
	}
}
