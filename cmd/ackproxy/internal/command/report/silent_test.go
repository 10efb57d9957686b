package report

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// accountedForBilling reports on the group billing, which works well through pod-b. The heartbeats of pod-a name only
// the group mail and those in named, and end at the time 100. It is replaced at the time 200, if that is set.
func accountedForBilling(
	t *testing.T,
	onPodA func(logtest.Consumer),
	options ledger.Options,
	replaced bool,
	named ...string,
) findings.CheckResult {
	t.Helper()
	l := new(logtest.Log)
	l.Member("pod-b").Deliver(40, 0, 9, 1).Ack(41, "accept")
	l.Member("pod-b").Control(150, `"kind":"digest"`)
	onPodA(l.Member("pod-a"))
	mail := l.Member("pod-a")
	mail.In("mail").Requests(40, 95, 100, logtest.EmptyFetches)

	options.Group = "billing"
	a := &analysis{Analyzer: findings.New(options), selection: selection{group: options.Group}, until: options.Until}
	silent := kafkalog.Silent{Groups: append(named, "mail"), Heard: logtest.Time(100)}
	for _, line := range l.Lines() {
		e, err := event.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if e.Target.Group == "mail" {
			silent.Stream = e.Stream.ID
		}
		a.Add(&story.Event{Event: *e})
	}

	read := kafkalog.Coverage{Silent: []kafkalog.Silent{silent}}
	if replaced {
		read = kafkalog.Coverage{Killed: []kafkalog.Killed{{Silent: silent, Replaced: logtest.Time(200)}}}
	}

	a.external.Silent = map[string]time.Time{}
	a.recordUnresponsiveProxies(&read)
	return a.Snapshot(a.external).Checks[findings.Accounted]
}

func waitsForRecords(m logtest.Consumer) { m.Requests(30, 90, 100, logtest.EmptyFetches) }

func deliversMail(m logtest.Consumer) { m.In("mail").Deliver(95, 0, 9, 1).Ack(96, "accept") }

func TestOnlyHeartbeatsNameTheGroupOfASilentProxy(t *testing.T) {
	t.Parallel()
	if got := accountedForBilling(t, deliversMail, ledger.Options{}, false, "billing"); got != findings.NotChecked {
		t.Errorf("accounted is %s, want %s", got, findings.NotChecked)
	}
}

func TestSilentProxyOfAGroupWithoutDeliveries(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		onPodA func(logtest.Consumer)
		want   findings.CheckResult
	}{
		"it serves only another group": {deliversMail, findings.OK},
		"that other group is idle":     {func(logtest.Consumer) {}, findings.OK},
		"a member waits there": {func(m logtest.Consumer) {
			waitsForRecords(m)
			deliversMail(m)
		}, findings.NotChecked},
		"its last line there is from just before the period": {func(m logtest.Consumer) {
			m.Requests(0, 25, 40, logtest.EmptyFetches)
		}, findings.NotChecked},
		"the same, while the other group is busy": {func(m logtest.Consumer) {
			m.Requests(0, 25, 40, logtest.EmptyFetches)
			deliversMail(m)
		}, findings.NotChecked},
		"a member was taken out just before the period": {func(m logtest.Consumer) {
			m.Limited(20, 25, event.ReasonRule, logtest.PodByRule)
			deliversMail(m)
		}, findings.NotChecked},
	} {
		if got := accountedForBilling(t, c.onPodA, ledger.Options{Since: logtest.Time(30)}, false); got != c.want {
			t.Errorf("%s: accounted is %s, want %s", name, got, c.want)
		}
	}
}

func TestPeriodEndsBetweenAKillAndTheRestart(t *testing.T) {
	t.Parallel()
	for until, want := range map[float64]findings.CheckResult{95: findings.OK, 150: findings.NotChecked} {
		if got := accountedForBilling(t, waitsForRecords, ledger.Options{Until: logtest.Time(until)},
			true); got != want {
			t.Errorf("until %v, accounted is %s, want %s", until, got, want)
		}
	}
}
