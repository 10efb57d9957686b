package ledger

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// overTwoProxies returns one member as the proxy of its fetches sees it, and as that of its acknowledgements does.
func overTwoProxies(l *logtest.Log) (fetching, acknowledging logtest.Consumer) {
	fetching, acknowledging = l.Member("replica-a"), l.Member("replica-b")
	acknowledging.ID = fetching.ID
	return fetching, acknowledging
}

// inEachOrder gives the lines to a ledger by their time, and one log after the other.
func inEachOrder(t *testing.T, l *logtest.Log, check func(*testing.T, *View)) {
	for name, direction := range map[string]int{"by time": 0, "deliveries first": 1, "acknowledgements first": -1} {
		t.Run(name, func(t *testing.T) {
			events := parse(t, l)
			slices.SortStableFunc(events, func(a, b *story.Event) int {
				return direction * strings.Compare(a.Stream.ID, b.Stream.ID)
			})
			a := New(Options{})
			for _, e := range events {
				a.Add(e)
			}
			check(t, a.View(ExternalFacts{}))
		})
	}
}

func totalOf(v *View) (sum Cell) {
	for _, topic := range v.Topics() {
		total := topic.Total.Sum()
		sum.Add(&total)
	}
	return sum
}

func TestAcknowledgementsThroughAnotherProxyCount(t *testing.T) {
	for _, clock := range []float64{0, -2, 2} { // of the second proxy
		t.Run(fmt.Sprint("clock ", clock), func(t *testing.T) {
			l := new(logtest.Log)
			fetching, acknowledging := overTwoProxies(l)
			first := fetching.Deliver(10, 0, 9, 1)
			acknowledging.Claim(10.1+clock, 0, 7, event.AckAccept, logtest.Accepted)
			acknowledging.Claim(10.2+clock, 8, 8, event.AckRelease, logtest.Accepted)
			first.Part(8, 8).Lapse(10.3, event.ReasonRedelivered)
			second := fetching.Deliver(10.3, 8, 8, 2)
			acknowledging.Claim(10.4+clock, 8, 8, event.AckAccept, logtest.Accepted)
			first.Part(0, 7).Expire()
			first.Part(9, 9).Expire() // nobody has acknowledged this one
			second.Expire()

			inEachOrder(t, l, func(t *testing.T, v *View) {
				expectBalance(t, v, Balance{Accepted: 9, Waiting: 1})
				total := totalOf(v)
				if want := (Counts{
					Delivered:   11,
					Redelivered: 1,
					Accepted:    9,
					Released:    1,
					Expired:     1,
				}); total.Counts != want {
					t.Errorf("the counts are %+v, want %+v", total.Counts, want)
				}

				if s := total.Samples[Expiring]; s.Faulty != 1 || s.Batches != 1 || s.FaultySquared != 1 {
					t.Errorf("the sample of expired locks is %+v, want one record in one batch", s)
				}
			})
		})
	}
}

func TestRecordReleasedThroughAnotherProxyIsLostAtTheLimit(t *testing.T) {
	l := new(logtest.Log)
	fetching, acknowledging := overTwoProxies(l)
	for count := 1; count <= logtest.Limit; count++ {
		d := fetching.Deliver(float64(count), 0, 0, count)
		acknowledging.Claim(d.At+0.5, 0, 0, event.AckRelease, logtest.Accepted)
		if count < logtest.Limit {
			d.Lapse(d.At+1, event.ReasonRedelivered)
		} else {
			d.Expire()
		}
	}

	inEachOrder(t, l, func(t *testing.T, v *View) {
		expectBalance(t, v, lost)
		if total := totalOf(v); total.Released != logtest.Limit || total.Expired != 0 {
			t.Errorf("the counts are %+v, want five Releases, and no expired lock", total.Counts)
		}
	})
}

func TestOnlyTheHoldersAcceptedAcknowledgementCounts(t *testing.T) {
	for name, c := range map[string]struct {
		claim func(logtest.Consumer)
		want  Balance
	}{
		"in time":        {func(m logtest.Consumer) { m.Claim(11, 0, 0, event.AckAccept, logtest.Accepted) }, accepted},
		"refused":        {func(m logtest.Consumer) { m.Claim(11, 0, 0, event.AckAccept, logtest.Refused) }, waiting},
		"after the lock": {func(m logtest.Consumer) { m.Claim(21, 0, 0, event.AckAccept, logtest.Accepted) }, waiting},
		"long before":    {func(m logtest.Consumer) { m.Claim(1, 0, 0, event.AckAccept, logtest.Accepted) }, waiting},
		"of another member": {func(m logtest.Consumer) {
			m.ID = "another"
			m.Claim(11, 0, 0, event.AckAccept, logtest.Accepted)
		}, waiting},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			fetching, acknowledging := overTwoProxies(l)
			fetching.Deliver(10, 0, 0, 1).Expire()
			c.claim(acknowledging)
			inEachOrder(t, l, func(t *testing.T, v *View) { expectBalance(t, v, c.want) })
			if c.want == accepted {
				expectClass(t, l, accepted)
			}
		})
	}
}

// The member gets its records again as their lock expires, and answers both deliveries. The second answer is no stray
// in time.
func TestSecondAnswerAtTheSameProxyStaysLate(t *testing.T) {
	for _, answer := range []string{event.AckAccept, event.AckRelease} {
		l := new(logtest.Log)
		m := l.Member("pod-a")
		first := m.Deliver(10, 0, 0, 1)
		first.Lapse(first.Until, event.ReasonRedelivered)
		m.Deliver(first.Until, 0, 0, 2).Ack(first.Until+1, answer, logtest.Accepted)
		m.Claim(first.Until+2, 0, 0, answer, logtest.Accepted)
		inEachOrder(t, l, func(t *testing.T, v *View) {
			if total := totalOf(v); total.Accepted+total.Released != 1 || total.Expired != 1 {
				t.Errorf("the counts are %+v, want one %s, and one expired lock", total.Counts, answer)
			}
		})
	}
}

// Deliveries that nobody acknowledges, and acknowledgements that wait for later deliveries, must not hide the right
// ones.
func TestStraysOfABusyMember(t *testing.T) {
	const unanswered, answered = 1100, 1100
	l := new(logtest.Log)
	fetching, acknowledging := overTwoProxies(l)
	for offset := range int64(unanswered) {
		fetching.Deliver(10+float64(offset)/1000, 2*offset, 2*offset, 1)
	}

	const first = 2 * unanswered
	fetching.Deliver(14, first, first+answered-1, 1).Expire()
	for offset := range int64(answered) {
		acknowledging.Claim(15+float64(offset)/1000, first+offset, first+offset, event.AckAccept, logtest.Accepted)
	}

	inEachOrder(t, l, func(t *testing.T, v *View) {
		if total := totalOf(v); total.Accepted != answered {
			t.Errorf("the counts are %+v, want %d Accepts", total.Counts, answered)
		}
	})
}

func TestMemberWithAClientIDForEachConnection(t *testing.T) {
	l := new(logtest.Log)
	fetching := l.Member("pod-a")
	delivery := fetching.Deliver(10, 0, 9, 1)
	delivery.Client = "acknowledger"
	delivery.Ack(11, event.AckAccept, logtest.Accepted)
	inEachOrder(t, l, func(t *testing.T, v *View) {
		if got, want := totalOf(v).Counts, (Counts{Delivered: 10, Accepted: 10}); got != want {
			t.Errorf("the counts are %+v, want %+v", got, want)
		}
	})
}
