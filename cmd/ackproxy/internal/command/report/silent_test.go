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

// pod-a delivers only to the group mail, so its heartbeats name no other. It falls silent at the time 100.
func TestSilentProxyOfAGroupWithoutDeliveries(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		billing func(logtest.Consumer)
		want    findings.Answer
	}{
		"the group does not use it": {func(logtest.Consumer) {}, findings.OK},
		"a member waits there":      {func(m logtest.Consumer) { m.Requests(30, 90, 100, logtest.EmptyFetches) }, findings.NotChecked},
		"a member is taken out":     {func(m logtest.Consumer) { m.Limited(30, 100, event.ReasonRule, logtest.PodByRule) }, findings.NotChecked},
	} {
		l := new(logtest.Log)
		l.Member("pod-b").Deliver(10, 0, 9, 1).Ack(11, "accept")
		l.Member("pod-b").Control(150, `"kind":"digest"`)
		c.billing(l.Member("pod-a"))
		mail := l.Member("pod-a")
		mail.In("mail").Deliver(95, 0, 9, 1).Ack(96, "accept")

		a := &analysis{Analyzer: findings.New(ledger.Options{Group: "billing"}), selection: selection{group: "billing"}}
		var silent kafkalog.Silent
		for _, line := range l.Lines() {
			e, err := event.Parse([]byte(line))
			if err != nil {
				t.Fatal(err)
			}
			if e.Target.Group == "mail" {
				silent = kafkalog.Silent{Stream: e.Stream.ID, Groups: []string{"mail"}, Heard: logtest.Time(100)}
			}
			a.Add(&story.Event{Event: *e})
		}
		a.outside.Silent = map[string]time.Time{}
		a.noteSilent([]kafkalog.Silent{silent})
		if got := a.Snapshot(a.outside).Checks[findings.Accounted]; got != c.want {
			t.Errorf("%s: accounted is %s, want %s", name, got, c.want)
		}
	}
}

func TestPeriodEndsBetweenAKillAndTheRestart(t *testing.T) {
	t.Parallel()
	killed := []kafkalog.Killed{{Silent: kafkalog.Silent{Stream: "pod-a/1", Heard: logtest.Time(100)}, Replaced: logtest.Time(200)}}
	for until, want := range map[time.Time]int{{}: 0, logtest.Time(50): 0, logtest.Time(150): 1, logtest.Time(250): 0} {
		if got := len(silentAt(until, killed)); got != want {
			t.Errorf("until %v, %d proxies are silent, want %d", until, got, want)
		}
	}
}
