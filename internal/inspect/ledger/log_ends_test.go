package ledger

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestRecordStaysUnknownAfterAGapBeforeThePeriod(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end   func(logtest.Consumer) // of the run that had the record
		since float64
		want  Balance
	}{
		"a kill in the period":      {func(m logtest.Consumer) { m.Crash(20) }, 10, Balance{Accepted: 1, Unknown: 1}},
		"a kill before the period":  {func(m logtest.Consumer) { m.Crash(20) }, 25, Balance{Accepted: 1, Unknown: 1}},
		"a kill that is unreported": {func(logtest.Consumer) {}, 25, Balance{Accepted: 1, Unknown: 1}},
		"a later period":            {func(m logtest.Consumer) { m.Crash(20) }, 70, Balance{}},
		"a whole log":               {func(m logtest.Consumer) { m.Control(20, `"kind":"stop"`) }, 25, Balance{Accepted: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			first, other := l.Member("pod-a"), l.Member("pod-b")
			deliverAgain(first, 0, 0, logtest.Limit-1).Ack(5, "release")
			c.end(first)
			other.Unanswered(30, 31, 1)
			other.Deliver(60, 1, 1, 1).Ack(61, "accept")
			other.Requests(71, 80, 20, logtest.EmptyFetches)

			v := viewOf(t, l, Options{Since: logtest.Time(c.since)}, ExternalFacts{Brokers: survey(81, 2, 0, 2)})
			expectBalance(t, v, c.want)
			expectLost(t, v, CauseDeliveryLimit, map[bool]int64{true: 1}[name == "a whole log"])
		})
	}
}

func TestHoleAtTheEndOfAFile(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end  func(logtest.Consumer)
		want Balance
	}{
		"the file still grows": {func(logtest.Consumer) {}, Balance{InFlight: 10, Unread: 10}},
		"its event is late":    {func(m logtest.Consumer) { m.Control(27, `"kind":"digest"`) }, Balance{Unknown: 10}},
		"its event is overdue": {func(m logtest.Consumer) { m.Control(40, `"kind":"digest"`) }, Balance{Unseen: 10}},
		"the run has stopped":  {func(m logtest.Consumer) { m.Control(21, `"kind":"stop"`) }, Balance{Unseen: 10}},
		"the member has left":  {func(m logtest.Consumer) { m.Close(21, logtest.Accepted) }, Balance{Unseen: 10}},
		"the run was killed":   {func(m logtest.Consumer) { m.Crash(21) }, Balance{Unseen: 10}},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			m.Deliver(1, 0, 9, 1).Ack(2, "accept")
			m.Deliver(20, 20, 29, 1).Ack(20.5, "accept")
			c.end(m)

			got := balanceOf(viewOf(t, l, Options{}, ExternalFacts{}))
			want := Balance{Accepted: 20}
			want.Add(&c.want)
			if got != want {
				t.Errorf("the balance is %+v, want %+v", got, want)
			}
		})
	}
}

func TestLastDeliveryOfARunThatWasReplacedUnreported(t *testing.T) {
	t.Parallel()
	for starter, want := range map[string]Balance{"pod-a/2": unknown, "pod-b/1": held} {
		t.Run(starter+" starts", func(t *testing.T) {
			l, next := new(logtest.Log), new(logtest.Log)
			deliverAgain(l.Member("pod-a"), 0, 0, logtest.Limit)
			next.Control("next", 8, `"kind":"start"`)
			lines := append(l.Lines(), strings.Replace(next.String(), "next/1", starter, 1))
			expectBalance(t, readLines(t, New(Options{}), lines).View(ExternalFacts{}), want)
		})
	}
}

func TestRecordAtAnUnknownLimit(t *testing.T) {
	t.Parallel()
	fetches := func(m logtest.Consumer) { m.Requests(30, 35, 10, logtest.EmptyFetches) }
	for name, c := range map[string]struct {
		then    func(logtest.Consumer)
		brokers *sharelag.Snapshot
		want    Balance
	}{
		"a later fetch is empty":      {fetches, nil, lost},
		"the brokers have settled it": {fetches, survey(40, 1, 0, 1), lost},
		"the brokers still have it":   {fetches, survey(40, 0, 1, 1), waiting},
		"a fetch in that moment":      {func(m logtest.Consumer) { m.Requests(3, 8, 10, logtest.EmptyFetches) }, nil, waiting},
		"the leader has moved": {func(m logtest.Consumer) {
			m.Requests(2.6, 2.6, 1, `"api":"ShareFetch","confirmed":true,"error_code":6`)
			fetches(m)
		}, nil, waiting},
		"another proxy was killed": {func(m logtest.Consumer) {
			other := m.Member("pod-b")
			other.Deliver(1, 1, 1, 1).Ack(1.5, "gap")
			other.Crash(20)
			fetches(m)
		}, nil, Balance{Unknown: 1, NoRecord: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			l := &logtest.Log{LimitSource: event.LimitAssumed}
			m := l.Member("pod-a")
			deliverAgain(m, 0, 0, 2).Ack(2.5, "release")
			c.then(m)
			expectBalance(t, viewOf(t, l, Options{}, ExternalFacts{Brokers: c.brokers}), c.want)
		})
	}
}

func TestHoleAtTheEndOfAReplacedRun(t *testing.T) {
	t.Parallel()
	l, next := new(logtest.Log), new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 9, 1).Ack(2, "accept")
	m.Deliver(20, 20, 29, 1).Ack(20.5, "accept")
	next.Control("pod-a", 300, `"kind":"start"`)
	lines := append(l.Lines(), strings.Replace(next.String(), "pod-a/1", "pod-a/2", 1))
	expectBalance(t, readLines(t, New(Options{}), lines).View(ExternalFacts{}), Balance{Accepted: 20, Unseen: 10})
}

func TestAcceptOnTheNextConnection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acceptedAt float64 // the lock lasts for 10 s
		want       Balance
	}{
		"within the lock": {8, Balance{Accepted: 1, Unknown: 1}},
		"after the lock":  {20, Balance{Accepted: 1, Lost: 1}},
	} {
		for _, count := range []int{logtest.Limit - 1, logtest.Limit} {
			t.Run(fmt.Sprint(name, ", delivery ", count), func(t *testing.T) {
				l := new(logtest.Log)
				m := l.Member("pod-a")
				deliverAgain(m, 0, 0, count).Lapse(6, event.ReasonBrokerClosed)
				m.Unanswered(5.5, 7, 1)
				m.Claim(c.acceptedAt, 0, 0, "accept", logtest.Accepted)
				m.Deliver(60, 1, 1, 1).Ack(61, "accept")
				v := viewOf(t, l, Options{}, ExternalFacts{Brokers: survey(62, 2, 0, 2)})
				expectBalance(t, v, c.want)
				expectLost(t, v, CauseDeliveryLimit, c.want.Lost)
			})
		}
	}
}
