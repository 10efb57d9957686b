package ledger

import (
	"fmt"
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
			var outside ExternalFacts
			if c.now > 0 {
				outside.Now = logtest.Time(c.now)
			}
			expectLost(t, viewOf(t, l, c.options, outside), CauseDeadLetterLost, c.want)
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
		a.View(ExternalFacts{Now: e.At()})
		a.Add(e)
	}
	expectLost(t, a.View(ExternalFacts{Now: logtest.Time(1001)}), CauseDeadLetterLost, 1)
}

func TestLetterThatWaitsSinceBeforeThePeriod(t *testing.T) {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
	m.Deliver(700, 1, 1, 1).Ack(701, "accept")
	v := viewOf(t, l, Options{Since: logtest.Time(100)}, ExternalFacts{})
	if got := v.Accounts[v.Topics()[0]][0].Spooled; got != 1 {
		t.Errorf("%d letters are in a spool, want the one from before the period", got)
	}
}

func TestLetterOnlyInTheStatusOfItsProxy(t *testing.T) {
	const status = `"kind":"status","status":{"letters":[{"policy":"dlq",%q:%s}]}`
	for name, c := range map[string]struct {
		field, group string
		spooledAt    float64
		want         int
	}{
		"it waits":                 {"oldest", "billing", -900, 1},
		"it was refused":           {"oldest_refused", "billing", -900, 1},
		"the lines would name it":  {"oldest", "billing", 5, 0},
		"the proxy serves another": {"oldest", "shipping", -900, 0},
	} {
		l := new(logtest.Log)
		l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "accept")
		other := l.Member("pod-b")
		other.In(c.group).Deliver(3, 1, 1, 1).Ack(4, "accept")
		other.Control(10, fmt.Sprintf(status, c.field, l.Stamp(c.spooledAt)))
		v := viewOf(t, l, Options{}, ExternalFacts{})
		if got := v.ProxiesWithOlderDeadLetters(v.Topics()[0]); len(got) != c.want {
			t.Errorf("%s: got the proxies %q, want %d", name, got, c.want)
		}
	}
}

func TestSpoolThatItsProxyDoesNotRead(t *testing.T) {
	for status, want := range map[string]int{
		`"stranded_spools":1`:                               1,
		`"letters":[{"policy":"dlq","unknown":true}]`:       1,
		`"letters":[{"policy":"dlq"}],"found_letters":true`: 0,
	} {
		l := new(logtest.Log)
		m := l.Member("pod-a")
		m.Deliver(3, 0, 0, 1).Ack(4, "accept")
		m.Control(10, `"kind":"status","status":{`+status+`}`)
		v := viewOf(t, l, Options{}, ExternalFacts{})
		if got := v.ProxiesWithOlderDeadLetters(v.Topics()[0]); len(got) != want {
			t.Errorf("%s: got the proxies %q, want %d", status, got, want)
		}
	}
}

func TestLossOfOlderLettersLeavesTheNewOnes(t *testing.T) {
	l := new(logtest.Log)
	old := l.Member("pod-a").Deliver(1, 0, 0, 1)
	old.Ack(2, "reject", logtest.Accepted, spooled)
	letterLine(old, 700, "lost")
	d := l.Member("pod-b").Deliver(710, 1, 1, 1)
	d.Ack(711, "reject", logtest.Accepted, d.Letters())

	for _, since := range []float64{0, 100} {
		var letters int64
		for _, period := range viewOf(t, l, Options{Since: logtest.Time(since)}, ExternalFacts{}).Topics()[0].Periods {
			letters += period.Letters
		}
		if letters != 1 {
			t.Errorf("since %v, %d letters are new, want 1", since, letters)
		}
	}
}

func TestLettersOfAProxyThatWasReplaced(t *testing.T) {
	const day = 24 * 3600
	for name, c := range map[string]struct {
		ephemeral bool
		now       float64
		waits     bool
	}{
		"its disk stays":        {false, 2000, true},
		"its disk went with it": {true, 2000, false},
		"it has gone a day ago": {false, day + 2000, false},
	} {
		l := new(logtest.Log)
		old := l.Member("pod-a")
		old.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
		old.Control(3, fmt.Sprintf(`"kind":"status","status":{"ephemeral":%t,"letters":[{"policy":"dlq","oldest":%s}]}`,
			c.ephemeral, l.Stamp(2)))
		old.Control(4, `"kind":"stop"`)
		l.Member("pod-b").Deliver(c.now-2, 1, 1, 1).Ack(c.now-1, "accept")

		for mode, options := range map[string]Options{
			"a period": {Since: logtest.Time(c.now - 600)},
			"a window": {Window: 10 * time.Minute},
		} {
			v := viewOf(t, l, options, ExternalFacts{Now: logtest.Time(c.now)})
			topic := v.Topics()[0]
			if got := v.Accounts[topic][0].Spooled > 0 || v.ProxiesWithOlderDeadLetters(topic) != nil; got != c.waits {
				t.Errorf("%s, in %s: a letter waits is %t, want %t", name, mode, got, c.waits)
			}
		}
	}
}

func TestLetterOfAReplayedRecordIsNew(t *testing.T) {
	l := new(logtest.Log)
	for _, at := range []float64{1, 200} {
		l.Member("pod-a").Deliver(at, 0, 0, 1).Ack(at+1, "reject", logtest.Accepted, written)
	}
	for _, o := range []Options{{Since: logtest.Time(100)}, {Window: time.Minute}} {
		if got := viewOf(t, l, o, ExternalFacts{}).Topics()[0].Periods.Sum().Letters; got != 1 {
			t.Errorf("with %+v, %d letters are new, want 1", o, got)
		}
	}
}

func TestLettersThatWereLeftBehindConcernOnlyTheirGroups(t *testing.T) {
	const takesOver = `"kind":"start","previous":[{"ended":"stopped","stream":"pod-a/1"}]`
	for name, c := range map[string]struct {
		group     string
		takenOver bool
		want      int
	}{
		"its own":                  {"billing", false, 1},
		"those of another group":   {"mail", false, 0},
		"another pod has the disk": {"billing", true, 0},
	} {
		l := new(logtest.Log)
		old, next := l.Member("pod-a"), l.Member("pod-b")
		old.In(c.group).Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
		old.Control(3, fmt.Sprintf(`"kind":"status","status":{"letters":[{"policy":"dlq","oldest":%s}]}`, l.Stamp(2)))

		if c.takenOver {
			next.Control(10, takesOver)
			next.Control(11, `"kind":"status","status":{"found_letters":true}`)
		}

		next.Deliver(2000, 1, 1, 1).Ack(2001, "accept")
		a := New(Options{Window: 10 * time.Minute})
		for _, e := range parse(t, l) {
			a.View(ExternalFacts{Now: e.At()})
			a.Add(e)
		}

		v := a.View(ExternalFacts{Now: logtest.Time(2002)})
		if got := v.ProxiesWithOlderDeadLetters(v.Topics()[0]); len(got) != c.want {
			t.Errorf("%s: got the proxies %q, want %d", name, got, c.want)
		}
	}
}

func TestLettersStillWaitOnADiskThatWasTakenOver(t *testing.T) {
	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, spooled)
	next := l.Member("pod-b")
	next.Control(10, `"kind":"start","previous":[{"ended":"stopped","stream":"pod-a/1"}]`)
	next.Control(11,
		fmt.Sprintf(`"kind":"status","status":{"found_letters":true,"letters":[{"policy":"dlq","oldest":%s}]}`,
			l.Stamp(2)))
	next.In("mail").Deliver(200, 0, 0, 1).Ack(201, "accept")
	l.Member("pod-c").Deliver(200, 1, 1, 1).Ack(201, "accept")

	v := viewOf(t, l, Options{Since: logtest.Time(100)}, ExternalFacts{})
	if got := v.ProxiesWithOlderDeadLetters(v.Topics()[0]); len(got) != 1 {
		t.Errorf("got the proxies %q, want pod-b", got)
	}
}
