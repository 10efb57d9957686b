package ledger

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// readInBothOrders calls check with the view of two lists of lines, each of them read first once.
func readInBothOrders(t *testing.T, a, b []string, check func(*testing.T, *View)) {
	t.Helper()
	for order, lines := range map[string][]string{"in order": slices.Concat(a, b), "reversed": slices.Concat(b, a)} {
		t.Run(order, func(t *testing.T) { check(t, readLines(t, New(Options{}), lines).View(ExternalFacts{})) })
	}
}

func readLines(t *testing.T, l *Ledger, lines []string) *Ledger {
	t.Helper()
	for _, line := range lines {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatalf("the test has written a bad line: %v: %s", err, line)
		}
		l.Add(e)
	}
	return l
}

// life is what happens to the offset 0 between two resets. It takes half a second at most, unless locks expire.
type life func(m logtest.Consumer, at float64)

func endsAtCount(count int, end func(delivery)) life {
	return func(m logtest.Consumer, at float64) {
		for earlier := 1; earlier < count; earlier++ {
			m.Deliver(at, 0, 0, earlier).Ack(at+0.05, "release")
			at += 0.1
		}
		end(m.Deliver(at, 0, 0, count))
	}
}

var lives = map[string]struct {
	life
	want Balance
}{
	"accepted":            {endsAtCount(1, acks("accept")), accepted},
	"accepted at last":    {endsAtCount(logtest.Limit, acks("accept")), accepted},
	"rejected":            {endsAtCount(1, acks("reject")), lost},
	"rejected later":      {endsAtCount(3, acks("reject")), lost},
	"released at limit":   {endsAtCount(logtest.Limit, releases), lost},
	"expired at limit":    {endsAtCount(logtest.Limit, expires), lost},
	"released, and waits": {endsAtCount(2, releases), waiting},
	"expired, and waits":  {endsAtCount(1, expires), waiting},
}

func TestLaterDeliveriesDecideAfterAReset(t *testing.T) {
	t.Parallel()
	for firstName, first := range lives {
		for secondName, second := range lives {
			for _, source := range []string{event.LimitFromBroker, event.LimitAssumed} {
				t.Run(fmt.Sprintf("%s, reset, %s, limit from %s", firstName, secondName, source), func(t *testing.T) {
					earlier, later := &logtest.Log{LimitSource: source}, &logtest.Log{LimitSource: source}
					first.life(earlier.Member("pod-a"), 1)
					second.life(later.Member("pod-b"), 25)
					readInBothOrders(t, earlier.Lines(), later.Lines(), func(t *testing.T, v *View) {
						expectBalance(t, v, second.want)
						var known int64
						for _, records := range lostRecords(v) {
							known += records
						}
						if known != second.want.Lost {
							t.Errorf("the known losses are %v, want %d", lostRecords(v), second.want.Lost)
						}
					})
				})
			}
		}
	}
}

func TestEndingsThatTheClocksCannotOrder(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"rejected", "released at limit"} {
		for _, acceptedAt := range []float64{97, 103} {
			t.Run(fmt.Sprint(name, " at 100, accepted at ", acceptedAt), func(t *testing.T) {
				a, b := new(logtest.Log), new(logtest.Log)
				lives[name].life(a.Member("pod-a"), 100)
				lives["accepted"].life(b.Member("pod-b"), acceptedAt)
				readInBothOrders(t, a.Lines(), b.Lines(), func(t *testing.T, v *View) {
					expectBalance(t, v, unknown)
					expectLost(t, v, "", 0)
				})

				// One proxy has one clock.
				one := new(logtest.Log)
				lives[name].life(one.Member("pod-a"), 100)
				lives["accepted"].life(one.Member("pod-a"), acceptedAt)
				expectClass(t, one, map[bool]Balance{true: accepted, false: lost}[acceptedAt > 100])
			})
		}
	}
}

func TestRepeatedCountProvesNoReset(t *testing.T) {
	t.Parallel()
	for _, skew := range []float64{0, -4, -20} {
		t.Run(fmt.Sprint("the clock differs by ", skew), func(t *testing.T) {
			formerLeader, newLeader := new(logtest.Log), &logtest.Log{Skew: skew}
			endsAtCount(logtest.Limit, expires)(formerLeader.Member("pod-a"), 100)
			newLeader.Member("pod-b").Deliver(102, 0, 0, logtest.Limit).Ack(103, "accept")
			readInBothOrders(t, formerLeader.Lines(), newLeader.Lines(), func(t *testing.T, v *View) {
				expectBalance(t, v, accepted)
				expectLost(t, v, "", 0)
			})
		})
	}
}

func TestResetWhoseFirstDeliveryIsNotLogged(t *testing.T) {
	t.Parallel()
	l := new(logtest.Log)
	m := l.Member("pod-a")
	lives["accepted at last"].life(m, 1)
	releases(m.Deliver(100, 0, 0, logtest.Limit))
	expectClass(t, l, lost)
}

func TestResetIsDecidedAfterStampsWereMerged(t *testing.T) {
	t.Parallel()
	const records = 2000
	earlier, later := new(logtest.Log), new(logtest.Log)
	for offset := range int64(records) {
		at := float64(offset) / 10
		earlier.Member("pod-a").Deliver(at, offset, offset, 1).Ack(at+0.05, "accept")
		ackType := map[bool]string{true: "reject", false: "accept"}[offset%10 == 0]
		later.Member("pod-b").Deliver(1000+at, offset, offset, 1).Ack(1000.05+at, ackType)
	}

	for _, lines := range [][]string{slices.Concat(earlier.Lines(), later.Lines()), slices.Concat(later.Lines(), earlier.Lines())} {
		l := New(Options{})
		l.Limits.Stamps = 500
		readLines(t, l, lines)
		expectBalance(t, l.View(ExternalFacts{}), Balance{Accepted: records * 9 / 10, Lost: records / 10})
		if l.Used.Stamps > 500+minStampsPerPartition || l.Used != l.counted() {
			t.Errorf("got the usage %+v, want about 500 stamps at most, and %+v", l.Used, l.counted())
		}
	}
}

// recovered returns lines of pod-a as its next run writes them from the journal.
func recovered(lines []string) (all []string) {
	replacer := strings.NewReplacer(`"id":"pod-a/1"`, `"id":"pod-a/2"`, `"actor":`, `"recovered_from":"pod-a/1","actor":`)
	for _, line := range lines {
		all = append(all, replacer.Replace(line))
	}
	return all
}

func TestRecoveredEventIsACopyOnlyIfTheKilledRunHasIt(t *testing.T) {
	t.Parallel()
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 29, 1).Ack(2, "accept")
	for i := range int64(3) {
		m.Deliver(float64(100+2*i), 10*i, 10*i+9, 1).Ack(float64(101+2*i), "reject")
	}

	lines := l.Lines()
	for written := 2; written <= len(lines); written++ {
		for firstRecovered := 0; firstRecovered <= written; firstRecovered++ {
			t.Run(fmt.Sprintf("%d written, recovered from %d", written, firstRecovered), func(t *testing.T) {
				readInBothOrders(t, lines[:written], recovered(lines[firstRecovered:]), func(t *testing.T, v *View) {
					expectBalance(t, v, Balance{Lost: 30})
					want := Counts{Delivered: 60, Accepted: 30, Rejected: 30}
					if got := v.Topics()[0].Total.Sum().Counts; got != want {
						t.Errorf("the counts are %+v, want %+v", got, want)
					}
				})
			})
		}
	}
}

func TestOneCompleteDeadLetterIsEnough(t *testing.T) {
	t.Parallel()
	bare := logtest.Letters(0, 0, "the broker is down")
	for name, c := range map[string]struct {
		first, second string
		want          Balance
	}{
		"bare, complete": {bare, written, deadLetter},
		"complete, bare": {written, bare, deadLetter},
		"bare, bare":     {bare, bare, lost},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			m.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted, c.first)
			m.Deliver(100, 0, 0, 1).Ack(101, "reject", logtest.Accepted, c.second)
			v := viewOf(t, l, Options{}, ExternalFacts{})
			expectBalance(t, v, c.want)
			expectLost(t, v, CauseNoPayload, c.want.Lost)

			s := story.Build(0, parse(t, l), story.Log{})[0]
			if s.DeadLetter.LacksPayload() != (c.want == lost) {
				t.Errorf("the story has the dead letter %+v, want one without payload only for a loss", s.DeadLetter)
			}
		})
	}
}

func TestReleaseBeforeADelivery(t *testing.T) {
	t.Parallel()
	for proxy, want := range map[string]Balance{"pod-a": accepted, "pod-b": lost} {
		t.Run("through "+proxy, func(t *testing.T) {
			l := new(logtest.Log)
			m := l.Member("pod-a")
			deliverAgain(m, 0, 0, logtest.Limit-1).Lapse(5, event.ReasonBrokerClosed)
			sender := m
			sender.Proxy = proxy
			sender.Claim(19.9, 0, 0, "release", logtest.Accepted)
			last := m.Deliver(20, 0, 0, logtest.Limit)
			if want == accepted {
				last.Ack(21, "accept")
			}
			expectBalance(t, viewOf(t, l, Options{}, ExternalFacts{}), want)
		})
	}
}

func TestLateResponseOfAFormerLeaderIsNoReset(t *testing.T) {
	t.Parallel()
	for ackType, want := range map[string]Balance{"reject": lost, "accept": accepted} {
		t.Run(ackType, func(t *testing.T) {
			l := new(logtest.Log)
			atFormerLeader, atNewLeader := l.Member("gateway"), l.Member("gateway")
			atNewLeader.ID += "+"
			atNewLeader.Broker = 2
			atNewLeader.Deliver(10, 0, 0, 1).Ack(10.2, ackType)
			atFormerLeader.Deliver(11, 0, 0, 1).Lapse(11.5, event.ReasonLeaderChanged)
			expectClass(t, l, want)
		})
	}
}

// Each delivery passes one of three sidecars, whose logs are read one after the other.
func TestResetAcrossSidecars(t *testing.T) {
	t.Parallel()
	type ending struct {
		count   int
		ackType string
		want    Balance
	}

	endings := []ending{
		{1, "accept", accepted}, {3, "accept", accepted}, {1, "reject", lost}, {3, "reject", lost},
		{logtest.Limit, "release", lost}, {1, "release", waiting}, {2, "release", waiting},
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		first, second := endings[random.IntN(len(endings))], endings[random.IntN(len(endings))]
		logs := []*logtest.Log{{}, {}, {}}
		for i, life := range []ending{first, second} {
			for count := 1; count <= life.count; count++ {
				sidecar, at := random.IntN(len(logs)), float64(100*i+count)
				ackType := map[bool]string{true: life.ackType, false: "release"}[count == life.count]
				logs[sidecar].Member(fmt.Sprint("pod-", sidecar)).Deliver(at, 0, 0, count).Ack(at+0.5, ackType)
			}
		}

		lines := slices.Concat(logs[0].Lines(), logs[1].Lines(), logs[2].Lines())
		expectBalance(t, readLines(t, New(Options{}), lines).View(ExternalFacts{}), second.want)
		if t.Failed() {
			t.Fatalf("that was for %+v, a reset, and %+v", first, second)
		}
	}
}
