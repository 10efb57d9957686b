package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The classes of a Balance that a delivered record can be in.
var (
	accepted   = Balance{Accepted: 1}
	deadLetter = Balance{DeadLetter: 1}
	lost       = Balance{Lost: 1}
	held       = Balance{InFlight: 1}
	waiting    = Balance{Waiting: 1}
	noRecord   = Balance{NoRecord: 1}
	unknown    = Balance{Unknown: 1}
)

var classOfState = map[story.State]Balance{
	story.Accepted: accepted, story.DeadLettered: deadLetter, story.Rejected: lost, story.Archived: lost,
	story.Acquired: held,
	story.Released: waiting, story.Lapsed: waiting, story.NoRecord: noRecord, story.Unknown: unknown,
}

type delivery = *logtest.Delivery

func acks(kind string, members ...string) func(delivery) {
	return func(d delivery) { d.Ack(d.At+1, kind, members...) }
}

func lapses(reason string) func(delivery) {
	return func(d delivery) { d.Lapse(d.At+2, reason) }
}

func inOrder(steps ...func(delivery)) func(delivery) {
	return func(d delivery) {
		for _, step := range steps {
			step(d)
		}
	}
}

func expires(d delivery) { d.Expire() }

func acksAfterLock(kind, verdict string) func(delivery) {
	return func(d delivery) { d.Ack(d.Until+1, kind, verdict) }
}

func acksAfterLapse(kind, verdict string) func(delivery) {
	return func(d delivery) { d.Ack(d.Until+3, kind, verdict) }
}

// releases adds what a proxy writes for a Release.
func releases(d delivery) {
	d.Ack(d.At+1, event.AckRelease)
	if d.Count == logtest.Limit {
		d.Lapse(d.At+1, event.ReasonReleased)
	}
}

func letterAtLimit(d delivery) {
	if d.Count == logtest.Limit {
		letterLine(d, d.Until+4, "produced")
	}
}

func losesLetter(d delivery) {
	d.Line(event.TypeDeadLetter, d.Until+5, strings.Replace(spooled, "spooled", "lost", 1))
}

func unansweredFetches(n int) func(delivery) {
	return func(d delivery) { d.Unanswered(d.At+3, d.At+4, n) }
}

const (
	timedOut = `"verdict":{"state":"refused","scope":"partition","answered_by":"broker","error_code":7,"error_name":"REQUEST_TIMED_OUT"}`
	spooled  = `"dead_letters":[{"policy":"dlq","topic":"dlq.orders","state":"spooled","payload":"full","ranges":[{"first":0,"last":0}]}]`
)

var written = logtest.Letters(0, 0, "")

// endings has the ways in which a delivery can end, with the class after an earlier delivery, and after the last.
var endings = map[string]struct {
	script        func(delivery)
	earlier, last Balance
}{
	"held":    {func(delivery) {}, held, held},
	"renewed": {acks("renew"), held, held},

	"accepted": {acks("accept"), accepted, accepted},
	"accepted after a letter": {inOrder(acks("renew", logtest.NoAnswer, written), func(d delivery) {
		d.Ack(d.At+2, "accept")
	}), accepted, accepted},
	"rejected":                    {acks("reject"), lost, lost},
	"rejected with a letter":      {acks("reject", logtest.Accepted, written), deadLetter, deadLetter},
	"rejected, letter in a spool": {acks("reject", logtest.Accepted, spooled), deadLetter, deadLetter},
	"rejected, letter lost":       {inOrder(acks("reject", logtest.Accepted, spooled), losesLetter), lost, lost},
	"released":                    {releases, waiting, lost},
	"released with a letter":      {inOrder(releases, letterAtLimit), waiting, deadLetter},
	"called a gap":                {acks("gap", logtest.Accepted, `"anomalies":["gap_over_delivered"]`), lost, lost},
	"really a gap":                {acks("gap"), noRecord, noRecord},

	"Accept changed to Reject":  {func(d delivery) { d.Changed(d.At+1, "accept", "reject") }, lost, lost},
	"Reject changed to Release": {func(d delivery) { d.Changed(d.At+1, "reject", "release") }, waiting, lost},
	"Release changed to Accept": {func(d delivery) { d.Changed(d.At+1, "release", "accept") }, accepted, accepted},

	"lock expired":               {expires, waiting, lost},
	"lock expired with a letter": {inOrder(expires, letterAtLimit), waiting, deadLetter},
	"session closed":             {lapses(event.ReasonSessionClosed), waiting, lost},
	"member's connection ended":  {lapses(event.ReasonConnectionClosed), waiting, lost},
	"proxy stopped":              {lapses(event.ReasonProxyStopped), waiting, lost},
	"broker's connection ended":  {lapses(event.ReasonBrokerClosed), waiting, unknown},
	"leader changed":             {lapses(event.ReasonLeaderChanged), waiting, unknown},
	"proxy killed":               {func(d delivery) { d.Crash(d.At + 40) }, unknown, unknown},
	"no line ends it":            {func(d delivery) { d.Control(d.Until+60, `"kind":"digest"`) }, unknown, unknown},

	"Accept refused, still held":       {acks("accept", logtest.Unauthorized), held, held},
	"Accept refused, lock expired":     {inOrder(acks("accept", logtest.Refused), expires), waiting, lost},
	"Accept after the lock, refused":   {acksAfterLock("accept", logtest.Refused), waiting, lost},
	"Accept after the lock, no error":  {acksAfterLock("accept", logtest.Accepted), unknown, lost},
	"Accept after the lapse, refused":  {inOrder(expires, acksAfterLapse("accept", logtest.Refused)), waiting, lost},
	"Accept after the lapse, no error": {inOrder(expires, acksAfterLapse("accept", logtest.Accepted)), unknown, lost},
	"Reject with a letter, refused": {inOrder(acks("reject", logtest.Refused, written), expires),
		waiting, deadLetter},

	"Reject refused, letter lost": {inOrder(acks("reject", logtest.Refused, spooled), expires, losesLetter),
		waiting, lost},
	"Reject unanswered, letter lost": {inOrder(acks("reject", logtest.NoAnswer, spooled),
		lapses(event.ReasonBrokerClosed), losesLetter), unknown, unknown},
	"Renew unanswered, letter lost": {inOrder(acks("renew", logtest.NoAnswer, spooled), losesLetter), held, held},

	"Accept timed out": {inOrder(acks("accept", timedOut), expires), unknown, unknown},
	"Accept unanswered": {inOrder(acks("accept", logtest.NoAnswer), lapses(event.ReasonBrokerClosed)),
		unknown, unknown},
	"Reject unanswered": {inOrder(acks("reject", logtest.NoAnswer), lapses(event.ReasonBrokerClosed)),
		unknown, unknown},
	"Reject with a letter, unanswered": {inOrder(acks("reject", logtest.NoAnswer, written),
		lapses(event.ReasonBrokerClosed)), unknown, unknown},
	"Release unanswered, broker gone": {inOrder(acks("release", logtest.NoAnswer), lapses(event.ReasonBrokerClosed)),
		waiting, unknown},
	"Release unanswered, member gone": {inOrder(acks("release", logtest.NoAnswer),
		lapses(event.ReasonConnectionClosed)), waiting, lost},
	"Renew unanswered, broker gone": {inOrder(acks("renew", logtest.NoAnswer), lapses(event.ReasonBrokerClosed)),
		waiting, unknown},

	"released, enough unanswered fetches":  {inOrder(releases, unansweredFetches(4)), unknown, lost},
	"held during unanswered fetches":       {unansweredFetches(4), held, held},
	"released before the proxy was killed": {inOrder(releases, func(d delivery) { d.Crash(d.At + 40) }), unknown, lost},
}

// expectClass checks that the balance and the story of the offset 0 both have it in a class.
func expectClass(t *testing.T, l *logtest.Log, want Balance) {
	t.Helper()
	v := viewOf(t, l, Options{}, ExternalFacts{})
	expectBalance(t, v, want)
	known := lostRecords(v)
	delete(known, CauseEndNotLogged)

	if len(known) != int(want.Lost) {
		t.Errorf("the known losses are %v, want %d", known, want.Lost)
	}

	events := parse(t, l)
	var end time.Time
	for _, e := range events {
		if e.At().After(end) {
			end = e.At()
		}
	}

	s := story.Build(0, events, story.Log{End: end})[0]
	if got := classOfState[s.State]; got != want {
		t.Errorf("the story ends as %s (%s), which is %+v, want %+v", s.State, s.Cause, got, want)
	}
}

func TestBalanceAndStoryAgreeOnEveryEnding(t *testing.T) {
	for name, ending := range endings {
		for count, want := range map[int]Balance{1: ending.earlier, 3: ending.earlier, logtest.Limit: ending.last} {
			for _, source := range []string{event.LimitFromBroker, event.LimitConfigured, event.LimitAssumed} {
				t.Run(fmt.Sprintf("%s, delivery %d, limit from %s", name, count, source), func(t *testing.T) {
					l := &logtest.Log{LimitSource: source}
					ending.script(deliverAgain(l.Member("pod-a"), 0, 0, count))
					expectClass(t, l, want)
				})
			}
		}
	}
}

func TestRedeliveryDecidesEveryOpenEnding(t *testing.T) {
	for name, ending := range endings {
		if ending.earlier != waiting && ending.earlier != unknown {
			continue
		}
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			ending.script(deliverAgain(l.Member("pod-a"), 0, 0, 2))
			l.Member("pod-b").Deliver(100, 0, 0, 3).Ack(101, "accept")
			expectClass(t, l, accepted)
		})
	}
}

func TestRestartedBrokerRepeatsTheLastDelivery(t *testing.T) {
	l := new(logtest.Log)
	deliverAgain(l.Member("pod-a"), 0, 0, logtest.Limit).Lapse(6, event.ReasonBrokerClosed)
	l.Member("pod-b").Deliver(100, 0, 0, logtest.Limit).Ack(101, "accept")
	expectClass(t, l, accepted)
}

func TestOneUnansweredFetchMattersOnlyIfTheLimitMayBeLow(t *testing.T) {
	for source, want := range map[string]Balance{event.LimitFromBroker: waiting, event.LimitAssumed: unknown} {
		for _, count := range []int{1, 3} {
			l := &logtest.Log{LimitSource: source}
			inOrder(releases, unansweredFetches(1))(deliverAgain(l.Member("pod-a"), 0, 0, count))
			expectClass(t, l, want)
		}
	}
}

func TestWindowDoesNotCountOnALetterToCome(t *testing.T) {
	l := new(logtest.Log)
	d := deliverAgain(l.Member("pod-a"), 0, 0, logtest.Limit)
	d.Expire()
	window := Options{Window: 10 * time.Minute}
	expectBalance(t, viewOf(t, l, window, ExternalFacts{Now: logtest.Time(d.Until + 5)}), unknown)
	expectBalance(t, viewOf(t, l, window, ExternalFacts{Now: logtest.Time(d.Until + 60)}), lost)
}

func TestResetGivesTheSameEndingInAnyOrderOfLogs(t *testing.T) {
	rejects := acks("reject")
	for name, c := range map[string]struct {
		first, second func(delivery)
		want          Balance
	}{
		"rejected, accepted":        {rejects, acks("accept"), accepted},
		"accepted, rejected":        {acks("accept"), rejects, lost},
		"accepted, letter in spool": {acks("accept"), acks("reject", logtest.Accepted, spooled), deadLetter},
		"letter in spool, accepted": {acks("reject", logtest.Accepted, spooled), acks("accept"), accepted},
	} {
		earlier, later := new(logtest.Log), new(logtest.Log)
		c.first(earlier.Member("pod-a").Deliver(1, 0, 0, 1))
		c.second(later.Member("pod-b").Deliver(100, 0, 0, 1))

		for order, logs := range map[string][]*logtest.Log{
			"in order":            {earlier, later},
			"the later log first": {later, earlier},
		} {
			t.Run(name+", "+order, func(t *testing.T) {
				a := New(Options{})
				for _, e := range append(parse(t, logs[0]), parse(t, logs[1])...) {
					a.Add(e)
				}
				v := a.View(ExternalFacts{})
				expectBalance(t, v, c.want)
				expectLost(t, v, CauseRejected, c.want.Lost)
			})
		}
	}
}

func TestDeliveryAfterASecondResetIsNoAccept(t *testing.T) {
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 0, 1).Ack(2, "accept")
	again := m.Deliver(100, 0, 0, 1)
	m.Deliver(101.1, 1, 1, 1).Ack(101.2, "accept")
	again.Ack(101, "reject")
	m.Deliver(200, 0, 0, 1)

	a := New(Options{})
	for _, line := range l.Written() {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		a.Add(e)
	}
	expectBalance(t, a.View(ExternalFacts{}), Balance{Accepted: 1, InFlight: 1})
}

func TestResetOfTheGroupGivesAnotherEnding(t *testing.T) {
	for _, c := range []struct {
		types []string
		want  Balance
	}{
		{[]string{"reject", "accept"}, accepted},
		{[]string{"accept", "reject"}, lost},
		{[]string{"reject", "accept", "reject"}, lost},
	} {
		t.Run(strings.Join(c.types, ", "), func(t *testing.T) {
			l := new(logtest.Log)
			for i, kind := range c.types {
				acks(kind)(l.Member("pod-a").Deliver(float64(100*i+1), 0, 0, 1))
			}
			expectClass(t, l, c.want)
		})
	}
}
