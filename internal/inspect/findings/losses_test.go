package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// In each case, the records 0 to 9 have a first delivery twice, and the second one is rejected.
func TestOnlyAnAcceptExcusesAReplay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		endFirst func(*Delivery)
		want     string // the start of the advice
	}{
		"a broker restarts": {func(d *Delivery) { d.Lapse(2, "leader_changed") }, "You can replay"},
		"rejected twice":    {func(d *Delivery) { d.Ack(2, "reject") }, "You can replay"},
		"a reset":           {func(d *Delivery) { d.Ack(2, "accept") }, "These records were accepted earlier"},
		"a reset of some": {func(d *Delivery) {
			d.Part(7, 9).Ack(2, "accept")
			d.Part(0, 6).Lapse(3, "leader_changed")
		}, "3 of these records were accepted earlier"},
	} {
		l := new(Log)
		c.endFirst(l.Member("pod-a").Deliver(1, 0, 9, 1))
		l.Member("pod-b").Deliver(200, 0, 9, 1).Ack(201, "reject")
		for order, lines := range orders(l.Lines()) {
			lost := ofKind(read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{}), Lost)
			if len(lost) != 1 || !strings.HasPrefix(lost[0].Advice, c.want) {
				t.Errorf("%s, %s: got %+v, want one loss whose advice begins with %q", name, order, lost, c.want)
			}
		}
	}
}

// In each case, the locks of ten records expire three times, and the delivery limit is not known.
func TestRecordsWithALateAcceptAreNotCalledLost(t *testing.T) {
	t.Parallel()
	for lateAccepts, want := range map[int64][]string{
		0:  {"10 records may be lost."},
		4:  {"6 records may be lost.", "4 records were processed"},
		10: {"10 records were processed"},
	} {
		l := &Log{LimitSource: "assumed"}
		m := l.Member("pod-a")
		for count := 1; count <= 3; count++ {
			d := m.Deliver(float64(20*count), 0, 9, count)
			d.Expire()
			if lateAccepts > 0 {
				d.Part(0, lateAccepts-1).Ack(d.At+15, "accept", Refused)
			}
		}

		reason := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}).Topics[0].Reasons[Accounted]
		for _, text := range want {
			if !strings.Contains(reason, text) || strings.Contains(reason, "be lost") != (lateAccepts < 10) {
				t.Errorf("with %d late Accepts: got %q, want %q and no other loss", lateAccepts, reason, want)
			}
		}
	}
}

// In each case, the log ends with the offsets 0 to 999 and what the member does then.
func TestRetentionThatHasJustDeletedRecords(t *testing.T) {
	t.Parallel()
	goesOn := func(m Consumer) { m.Deliver(100, 1200, 1209, 1).Ack(100.5, "accept") }
	for name, c := range map[string]struct {
		then    func(Consumer)
		brokers standing
		isOK    bool
	}{
		"the group goes on behind them": {goesOn, standing{at: 101, start: 1210, end: 1210, logStart: 1200}, false},
		"a copy of that file":           {goesOn, standing{at: 900, start: 1210, end: 1210, logStart: 1200}, false},
		"its next event is on its way": {
			func(Consumer) {}, standing{at: 101, start: 1210, end: 1210, logStart: 1200}, false,
		},
		"a busy group": {goesOn, standing{at: 101, start: 1220, end: 1230, logStart: 500, arrive: 10}, true},
	} {
		l := thousandAccepted()
		m := l.Member("pod-a")
		c.then(m)
		row := reportOn(l.String(), ledger.Options{}, c.brokers.brokers(m)).Topics[0]
		if (row.Checks[Accounted] == OK) != c.isOK {
			t.Errorf("%s: accounted is %s, want ok: %v. %s", name, row.Checks[Accounted], c.isOK, row.Reasons[Accounted])
		}
	}
}

func TestRetentionBetweenTwoSnapshots(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	facts := standing{at: 101, start: 1000, lag: 200, end: 1200}.brokers(l.Member("pod-a"))
	p := &facts.Brokers.Groups["billing"].Partitions[0]
	p.Log.Start = 1150
	p.Lag = new(int64(50))
	p.Deleted = 150
	if row := reportOn(l.String(), ledger.Options{}, facts).Topics[0]; row.Checks[Accounted] == OK {
		t.Errorf("accounted is ok, want it not ok. %s", row.Reasons[Accounted])
	}
}

// In each case, 100 records have ended before the period. The group is reset, and gets ten of them again.
func TestBalanceOfAPeriodLeavesOutEarlierEndings(t *testing.T) {
	t.Parallel()
	accept := func(d *Delivery) { d.Ack(d.At+1, "accept") }
	reject := func(d *Delivery) { d.Ack(d.At+1, "reject", Accepted, d.Letters()) }
	for name, c := range map[string]struct {
		end   func(*Delivery)
		since float64
		want  ledger.Balance
	}{
		"dead letters":           {reject, 100, ledger.Balance{Offsets: 10, DeadLetter: 10}},
		"Accepts":                {accept, 100, ledger.Balance{Offsets: 10, Accepted: 10}},
		"they end in the period": {reject, 1.5, ledger.Balance{Offsets: 100, DeadLetter: 100}},
	} {
		l := new(Log)
		m := l.Member("pod-a")
		c.end(m.Deliver(1, 0, 99, 1))
		c.end(m.Deliver(200, 0, 9, 1))
		r := reportOn(l.String(), ledger.Options{Since: Time(c.since)}, ledger.ExternalFacts{})
		if got := r.Topics[0].Balance; got != c.want {
			t.Errorf("%s: the balance is %+v, want %+v", name, got, c.want)
		}
	}
}
