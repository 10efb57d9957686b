package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func laterRun(startedAt, reachedAt, stoppedAt float64) string {
	return runOf("pod-a", 1000, startedAt, reachedAt, stoppedAt)
}

// runOf returns the log of a run that reaches no broker until reachedAt, or until its stop.
func runOf(proxy string, firstOffset int64, startedAt, reachedAt, stoppedAt float64) string {
	l := new(Log)
	m := l.Member(proxy)
	status := func(at float64, noBroker bool) {
		const format = `"kind":"status","status":{"started":%s,"no_broker":%t}`
		m.Control(at, fmt.Sprintf(format, m.Stamp(startedAt), noBroker))
	}

	m.Control(startedAt, `"kind":"start"`)
	status(startedAt, false)
	if reachedAt != startedAt {
		status(startedAt+5, true)
	}
	if reachedAt > 0 {
		status(reachedAt, false)
		w := newTraffic(1)
		w.next = firstOffset
		w.work(m, reachedAt, stoppedAt-1, 1, 10, 0)
	}
	m.Control(stoppedAt, `"kind":"stop"`)
	return strings.ReplaceAll(l.String(), proxy+"/1", fmt.Sprint(proxy, "/", startedAt))
}

// In each case, the first run delivers until the second 100, and stops at 105.
func TestRestartOfTheProxyExcusesNoOutage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isLoggedByFirstRun bool
		laterRuns          string
		want               CheckResult
	}{
		"the next run starts in the outage": {false, laterRun(106, 130, 200), Found},
		"each run is too short to log it": {
			false, laterRun(106, 0, 120) + laterRun(121, 0, 135) + laterRun(136, 145, 200), NotChecked,
		},
		"the next run starts after it": {true, laterRun(160, 160, 200), NotChecked},
		"a slow start":                 {false, laterRun(106, 112, 200), OK},
		"a restart without an outage":  {false, laterRun(160, 160, 200), OK},
	} {
		t.Run(name, func(t *testing.T) {
			l := thousandAccepted()
			m := l.Member("pod-a")
			m.Close(101, Accepted)
			if c.isLoggedByFirstRun {
				addOutage(m, "one_broker", 102, 0)
			}
			m.Control(105, `"kind":"stop"`)
			expectSucceeds(t, reportOn(l.String()+c.laterRuns, ledger.Options{}, ledger.ExternalFacts{}), c.want)
		})
	}
}

func TestSlowStartsOfARolloutAreNoOutage(t *testing.T) {
	t.Parallel()
	log := thousandAccepted().String()
	for i := range 4 {
		startedAt := float64(20 + 6*i)
		log += runOf(fmt.Sprint("new-", i), int64(1000*(i+1)), startedAt, startedAt+8, 100)
	}
	expectSucceeds(t, reportOn(log, ledger.Options{}, ledger.ExternalFacts{}), OK)
}

func TestLateStartOfAnotherProxyHidesNoOutage(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	addOutage(l.Member("pod-a"), "all_brokers", 100, 140)
	w := newTraffic(1)
	w.next = 1000
	w.work(l.Member("pod-a"), 140, 200, 1, 10, 0)
	w.work(l.Member("pod-b"), 90, 130, 1, 10, 0)
	log := l.String() + runOf("pod-b", w.next, 135, 170, 200)
	expectSucceeds(t, reportOn(log, ledger.Options{}, ledger.ExternalFacts{}), Found)
}

func TestOutageThatIsOlderThanThePeriod(t *testing.T) {
	t.Parallel()
	for arrivedAt, want := range map[float64]CheckResult{110: Found, 304: OK} {
		l := thousandAccepted()
		m := l.Member("pod-a")
		addOutage(m, "all_brokers", 101, 0)
		facts := withTenArrivals(m, standing{at: 300, start: 1000, lag: 10, end: 1010}, arrivedAt)
		r := reportOn(l.String(), ledger.Options{Since: Time(240)}, facts)
		if isFound := len(ofKind(r, Broker)) > 0; isFound != (want == Found) {
			t.Errorf("records since %v: got the findings %q", arrivedAt, brief(r))
		}
	}
}
