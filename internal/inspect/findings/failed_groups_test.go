package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/panics"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// healthyGroups returns a ledger with the groups g0 to g4, and what its panics have printed.
func healthyGroups(t *testing.T, o ledger.Options) (*Analyzer, *strings.Builder) {
	l := new(Log)
	for i := range 5 {
		m := l.Member(fmt.Sprint("pod-", i))
		m.In(fmt.Sprint("g", i)).Deliver(1, 0, 9, 1).Ack(2, "accept")
	}
	printed := new(strings.Builder)
	o.Panics = panics.NewLog(func(message string) { printed.WriteString(message) })
	return read(t, New(o), l.Lines()), printed
}

func expectAccounted(t *testing.T, r *Report, want string) {
	t.Helper()
	var got []string
	for _, row := range r.Topics {
		got = append(got, string(row.Checks[Accounted]))
	}
	isAllOK := !strings.Contains(want, string(NotChecked))
	if strings.Join(got, " ") != want || (r.Checks[Accounted] == OK) != isAllOK || (r.Failure == "") != isAllOK {
		t.Errorf("accounted is %v, and %s in all, with the note %q, want %s", got, r.Checks[Accounted], r.Failure, want)
	}
}

func TestPanicInTheRulesSparesOtherGroups(t *testing.T) {
	t.Parallel()
	a, printed := healthyGroups(t, ledger.Options{})
	facts := standing{at: 3, start: 10, lag: 5, end: 15}.brokers(Consumer{})
	broken := facts.Brokers.Groups["billing"]
	broken.Partitions[0].Log.Arrived = []int64{} // no broker causes that
	delete(facts.Brokers.Groups, "billing")
	facts.Brokers.Groups["g1"] = broken
	facts.Brokers.Groups["g4"] = broken

	for range 2 {
		expectAccounted(t, a.Snapshot(facts), "ok not_checked ok ok not_checked")
	}
	if a.Series("g0") == nil || a.Series("g1") != nil {
		t.Error("want a timeline of the healthy group, and none of the failed one")
	}
	for _, want := range []string{`group "g1"`, `group "g4"`} {
		if strings.Count(printed.String(), want) != 1 || !strings.Contains(printed.String(), "findings.") {
			t.Errorf("got the log %q, want %s once, with a stack", printed, want)
		}
	}
	expectAccounted(t, a.Snapshot(ledger.ExternalFacts{}), "ok ok ok ok ok")
}

func TestPanicThatIsNoGroupsChecksNothing(t *testing.T) {
	t.Parallel()
	a, printed := healthyGroups(t, ledger.Options{})
	a.Streams["broken"] = nil
	expectAccounted(t, a.Snapshot(ledger.ExternalFacts{}), strings.TrimSpace(strings.Repeat("not_checked ", 5)))
	if !strings.Contains(printed.String(), "nil pointer") {
		t.Errorf("got the log %q, want the panic", printed)
	}
}

func TestPanicOfAnEventCountsUntilTheWindowHasPassed(t *testing.T) {
	t.Parallel()
	a, _ := healthyGroups(t, ledger.Options{Window: time.Minute})
	l := new(Log)
	m := l.Member("pod-2")
	m.Proxy = "pod-5"
	m.In("g2").Deliver(3, 10, 19, 1).Ack(4, "accept")

	topics := a.GroupsByName["g2"].Topics
	a.GroupsByName["g2"].Topics = nil // the next new topic panics
	m.Topic = "other"
	m.Deliver(5, 0, 0, 1)
	read(t, a, l.Lines())
	a.GroupsByName["g2"].Topics = topics

	expectAccounted(t, a.Snapshot(ledger.ExternalFacts{Now: Time(6)}), "ok ok not_checked ok ok")
	if r := a.Snapshot(ledger.ExternalFacts{Now: Time(70)}); r.Failure != "" {
		t.Errorf("after the window: got the note %q, want none", r.Failure)
	}
}
