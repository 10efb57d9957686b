package ledger

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestLostLetterCountsWhenItIsLost(t *testing.T) {
	const rejected, lostAt = 2, 660
	l := new(logtest.Log)
	d := l.Member("pod-a").Deliver(1, 0, 0, 1)
	d.Ack(rejected, "reject", logtest.Accepted, spooled)
	letterLine(d, lostAt, "lost")
	for name, c := range map[string]struct {
		options Options
		now     float64
		want    int64
	}{
		"the whole log":            {want: 1},
		"a period with the loss":   {options: Options{Since: logtest.Time(60)}, want: 1},
		"a period with the Reject": {options: Options{Until: logtest.Time(60)}, want: 1},
		"a later period":           {options: Options{Since: logtest.Time(lostAt + 1)}},
		"a window with the loss":   {options: Options{Window: 10 * time.Minute}, now: lostAt + 5, want: 1},
		"a later window":           {options: Options{Window: 10 * time.Minute}, now: lostAt + 800},
	} {
		t.Run(name, func(t *testing.T) {
			var outside Outside
			if c.now > 0 {
				outside.Now = logtest.Time(c.now)
			}
			expectLost(t, viewOf(t, l, c.options, outside), CauseLetterLost, c.want)
		})
	}
}

func TestWindowHasForgottenTheRejectOfALostLetter(t *testing.T) {
	l := new(logtest.Log)
	d := l.Member("pod-a").Deliver(1, 0, 0, 1)
	d.Ack(2, "reject", logtest.Accepted, spooled)
	letterLine(d, 1000, "lost")
	a := New(Options{Window: 10 * time.Minute})
	for _, e := range parse(t, l) {
		a.View(Outside{Now: e.At()})
		a.Add(e)
	}
	expectLost(t, a.View(Outside{Now: logtest.Time(1001)}), CauseLetterLost, 1)
}

func TestLetterThatWaitsSinceBeforeThePeriod(t *testing.T) {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
	m.Deliver(700, 1, 1, 1).Ack(701, "accept")
	v := viewOf(t, l, Options{Since: logtest.Time(100)}, Outside{})
	if got := v.Accounts[v.Topics()[0]][0].Spooled; got != 1 {
		t.Errorf("%d letters are in a spool, want the one from before the period", got)
	}
}
