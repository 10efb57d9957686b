package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func wantList(t *testing.T, l *Log, o ledger.Options, outside ledger.ExternalFacts, kind ledger.Outcome, want string) {
	t.Helper()
	o.KeepRecords = true
	var lines []string
	for _, r := range read(t, New(o), l.Lines()).Records(kind, outside) {
		lines = append(lines,
			strings.TrimSpace(fmt.Sprintf("%d-%d %s %v %s", r.First, r.Last, r.Cause, r.Uncertain, r.ReplayedTo)))
		if r.Kind != kind || r.TopicID != TopicID("orders") {
			t.Errorf("got %+v, want the kind %s and the topic id", r, kind)
		}
	}

	if got := strings.Join(lines, "; "); got != want {
		t.Errorf("%s: got %q, want %q", kind, got, want)
	}
}

func TestOnlyAReplayToTheSourceEndsALoss(t *testing.T) {
	t.Parallel()
	l := new(Log)
	l.Member("pod-a").Deliver(10, 0, 3, 1).Ack(11, "reject")
	orders := replays.Partition{Topic: "orders", TopicID: TopicID("orders")}
	replayed := replays.New()
	replayed.Add(orders, 0, "orders", Time(20), "")
	replayed.Add(orders, 1, "retry", Time(20), "")
	replayed.Add(replays.Partition{Topic: "orders", TopicID: TopicID("earlier")}, 2, "orders", Time(20), "")
	replayed.Add(replays.Partition{Topic: "orders"}, 3, "orders", Time(1), "")
	o := ledger.Options{Replays: func() *replays.History { return replayed }}

	replayed.AddDiscard(orders, 2, "billing", Time(11), "", "")
	replayed.AddDiscard(orders, 3, "shipping", Time(11), "", "")
	const handled = " 1 lost record was discarded on purpose. 1 lost record was already replayed to another topic."
	if text := expect(t, l, o, ledger.ExternalFacts{}, "lost [rejected:3]").Findings[0].Text; !strings.HasSuffix(text,
		handled) {
		t.Errorf("got the finding %q, want it to end with %q", text, handled)
	}

	wantList(t, l, o, ledger.ExternalFacts{}, ledger.OutcomeLost,
		"0-0 rejected false orders; 1-1 rejected false retry; 2-3 rejected false")

	for offset := range int64(4) {
		replayed.Add(replays.Partition{Topic: "orders"}, offset, "orders", Time(30), "")
	}

	if r := expect(t, l, o, ledger.ExternalFacts{}, ""); r.Checks[Accounted] != OK ||
		r.Topics[0].Balance.Replayed != 4 {
		t.Errorf("got %+v, want 4 replayed, and all accounted for", r.Topics[0])
	}
}

// The dead letter leaves its spool when the web UI has already forgotten the delivery.
func TestAllReadersAgreeOnAMissingPayload(t *testing.T) {
	t.Parallel()
	l := new(Log)
	m := l.Member("pod-a")
	bare := Letters(0, 0, "too large")
	m.Deliver(1, 0, 0, 1).Ack(2, "reject", Accepted, strings.Replace(bare, "produced", "spooled", 1))
	m.Line("share.dead_letter", 700, bare)
	m.Deliver(800, 1, 9, 1).Ack(801, "accept")

	for _, o := range []ledger.Options{{}, {Since: Time(600)}, {Window: 10 * time.Minute}} {
		if r := expect(t, l, o, ledger.ExternalFacts{}, "lost [no_payload:1]"); r.Checks[Accounted] != Found {
			t.Errorf("%+v: accounted is %s, want a finding", o, r.Checks[Accounted])
		}
		wantList(t, l, o, ledger.ExternalFacts{}, ledger.OutcomeLost, "0-0 no_payload false")
	}
}

func TestRejectedDeadLetterIsNotLost(t *testing.T) {
	t.Parallel()
	l := new(Log)
	l.Member("pod-a").Deliver(1, 0, 2, 1).
		Ack(2, "reject", Accepted, strings.Replace(Letters(0, 1, ""), "produced", "existing", 1))
	row := expect(t, l, ledger.Options{}, ledger.ExternalFacts{}, "lost [rejected:1]").Topics[0]
	if row.Balance.DeadLetter != 2 || row.DeadLettered != 0 {
		t.Errorf("got %+v, want 2 records with a dead letter, and no new dead letter", row)
	}
}

func TestOnlyRecentDeliveriesKeepAFailureOngoing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		healthyBatches int
		now            float64
		ongoing        bool
	}{
		"still failing":               {0, 210, true},
		"a few large batches succeed": {3, 300, false},
		"no deliveries":               {0, 900, false},
	} {
		l := new(Log)
		m := l.Member("pod-a")
		w := newTraffic(1)
		w.work(m, 0, 100, 1, 10, 0)
		w.work(m, 100, 200, 1, 10, 0.7)
		for i := range c.healthyBatches {
			at := 230 + 30*float64(i)
			w.deliver(m, at, 100).Ack(at+0.05, "accept")
		}

		found := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{Now: Time(c.now)}).Findings
		if len(found) == 0 || found[0].Kind != Failing || found[0].Ongoing != c.ongoing {
			t.Errorf("%s: got %+v, want a failure with ongoing = %v", name, found, c.ongoing)
		}
	}
}

func TestListsMarkAnAssumedLimit(t *testing.T) {
	t.Parallel()
	l := &Log{Limit: 5, LimitSource: "assumed"}
	last := l.Member("pod-a").Deliver(1, 0, 9, 5)
	last.Ack(2, "release")
	last.Lapse(2, "released")
	wantList(t, l, ledger.Options{}, ledger.ExternalFacts{}, ledger.OutcomeLost, "0-9 delivery_limit true")
}

func TestKilledAtALimitThatOnlyTheBrokersKnow(t *testing.T) {
	t.Parallel()
	l := &Log{Limit: 5, LimitSource: "assumed"}
	m := l.Member("pod-a")
	m.Deliver(1, 0, 9, 1).Ack(2, "release")
	m.Deliver(3, 0, 9, 2)
	outside := ledger.ExternalFacts{Now: Time(100)}
	wantList(t, l, ledger.Options{}, outside, ledger.OutcomeLost, "")
	wantList(t, l, ledger.Options{}, outside, ledger.OutcomeUnknown, "0-9 end_not_logged true")

	billing := &sharelag.Group{Config: sharelag.Config{sharelag.DeliveryLimit: "2"}}
	outside.Brokers = &sharelag.Snapshot{At: Time(100), Groups: map[string]*sharelag.Group{"billing": billing}}
	wantList(t, l, ledger.Options{}, outside, ledger.OutcomeLost, "0-9 end_not_logged true")
}
