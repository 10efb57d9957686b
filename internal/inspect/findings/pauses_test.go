package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// steadyQueue has one record a second.
type steadyQueue struct {
	Consumer
	at   float64
	next int64
}

func newSteadyQueue() *steadyQueue {
	q := &steadyQueue{Consumer: (&Log{Lock: 60}).Member("pod-a")}
	q.Control(0, `"kind":"start","empty_fetches":true`)
	q.flow(100)
	return q
}

func (q *steadyQueue) take(records int64) *Delivery {
	q.next += records
	q.at++
	return q.Deliver(q.at, q.next-records, q.next-1, 1)
}

func (q *steadyQueue) flow(seconds int) {
	for range seconds {
		q.resume(1, 1)
	}
}

// resume delivers some records so many seconds after the last ones.
func (q *steadyQueue) resume(after float64, records int64) {
	q.at += after - 1
	d := q.take(records)
	d.Ack(q.at+0.1, "accept")
}

func (q *steadyQueue) replace() {
	q.ID += "+"
}

func TestPauses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		meanwhile  func(q *steadyQueue)
		want, text string
	}{
		"no fetch is answered": {func(*steadyQueue) {}, "slow", "no completed fetch"},
		"the member crashes":   {(*steadyQueue).replace, "slow", "had no delivery for 60 s"},
		"fetches are empty": {func(q *steadyQueue) {
			q.Requests(q.at+1, q.at+59, 100, EmptyFetches)
		}, "", "kept responding"},
		"the log has a gap": {func(q *steadyQueue) {
			q.Control(q.at+50,
				`"kind":"gap","reason":"queue_full","events":9,"from":`+q.Stamp(q.at+1)+`,"to":`+q.Stamp(q.at+50))
		}, "log_incomplete pod-a", "had no delivery"},
		"fetches are refused": {func(q *steadyQueue) {
			q.Requests(q.at+1, q.at+59, 100, refused("ShareFetch", 6, "NOT_LEADER_OR_FOLLOWER", true))
		}, "broker", "NOT_LEADER"},
		"fetches stop early": {func(q *steadyQueue) {
			q.Requests(q.at+1, q.at+59, 2, EmptyFetches)
		}, "slow", "no completed fetch"},
		"only another member fetches": {func(q *steadyQueue) {
			q.Member("pod-b").Requests(q.at+1, q.at+59, 100, EmptyFetches)
		}, "slow", "no completed fetch"},
		"another partition gets the records": {func(q *steadyQueue) {
			other := *q
			other.Partition = 1
			other.flow(90)
		}, "", "kept responding"},
		"the group is scaled to zero": {func(q *steadyQueue) {
			q.Close(q.at+1, Accepted)
			q.replace()
		}, "", "closed its session"},
	} {
		t.Run(name, func(t *testing.T) {
			q := newSteadyQueue()
			c.meanwhile(q)
			q.resume(60, 60)
			q.flow(30)
			r := expect(t, q.Log, ledger.Options{}, ledger.ExternalFacts{}, c.want)
			if text := fmt.Sprint(r.Findings, r.Topics[0].Reasons); !strings.Contains(text, c.text) ||
				len(r.Topics[0].Pauses) != 1 {
				t.Errorf("got %d pauses and %q, want 1 pause and %q", len(r.Topics[0].Pauses), text, c.text)
			}
		})
	}
}

func TestPauseGetsOneNoteOnlyIfRecordsWaited(t *testing.T) {
	t.Parallel()
	idles := func(q *steadyQueue) { q.Requests(q.at+1, q.at+59, 100, EmptyFetches) }
	leaves := func(q *steadyQueue) { q.Close(q.at+1, Accepted) }
	resumes := func(meanwhile func(*steadyQueue), records int64) func(*steadyQueue) {
		return func(q *steadyQueue) {
			meanwhile(q)
			q.resume(60, records)
		}
	}

	for name, c := range map[string]struct {
		then    func(*steadyQueue)
		brokers *standing
		arrived []int64
		want    int
	}{
		"drained":             {then: idles, brokers: &standing{at: 160, start: 100, end: 100}},
		"drained, no brokers": {then: idles},
		"scaled to zero":      {then: leaves, brokers: &standing{at: 160, start: 100, end: 100}},
		"scaled to zero, no brokers": {then: func(q *steadyQueue) {
			leaves(q)
			q.Control(160, `"kind":"digest"`)
		}},
		"records wait":           {then: idles, brokers: &standing{at: 160, start: 100, lag: 9, end: 109}, want: 1},
		"the producer resumes":   {then: resumes(idles, 1)},
		"a backlog, no brokers":  {then: resumes(idles, 60), want: 1},
		"no fetches, no brokers": {then: resumes(leaves, 1), want: 1},
		"a burst": {then: resumes(leaves, 60), brokers: &standing{at: 160, start: 160, end: 160},
			arrived: []int64{60, 60, 60, 115, 160}},
		"a backlog": {then: resumes(leaves, 60), brokers: &standing{at: 160, start: 160, end: 160},
			arrived: []int64{5, 25, 55, 115, 160}, want: 1},
	} {
		q := newSteadyQueue()
		c.then(q)
		var facts ledger.ExternalFacts
		if c.brokers != nil {
			facts = c.brokers.brokers(q.Consumer)
		}
		if c.arrived != nil {
			facts.Brokers.Groups["billing"].Partitions[0].Log.Arrived = c.arrived
		}

		r := reportOn(q.String(), ledger.Options{}, facts)
		text := fmt.Sprint(r.Notes)
		if got := strings.Count(text, "had no delivery"); got != c.want || len(r.Topics[0].Pauses) != 1 {
			t.Errorf("%s: got %d pauses and %s, want 1 pause and %d remarks",
				name, len(r.Topics[0].Pauses), text, c.want)
		}
	}
}

func TestOlderLogNamesAPauseWithoutItsCause(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.resume(60, 60)
	r := reportOn(strings.Replace(q.String(), `,"empty_fetches":true`, "", 1), ledger.Options{}, ledger.ExternalFacts{})
	checkAnswers(t, r, "ok ok not_checked", "had no delivery for 60 s")
}

func TestPollingOnAScheduleIsNoPause(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	for range 20 {
		q.resume(120, 600)
		q.flow(5)
	}
	expect(t, q.Log, ledger.Options{Since: Time(300)}, ledger.ExternalFacts{}, "")
}

func TestPauseNeedsTenMissedDeliveries(t *testing.T) {
	t.Parallel()
	for length, want := range map[float64]int{14: 0, 17: 1} {
		q := &steadyQueue{Consumer: (&Log{Lock: 60}).Member("pod-a")}
		for range 75 {
			q.resume(1.6, 2)
		}
		q.resume(length, 20)
		if got := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}).Topics[0].Pauses; len(got) != want {
			t.Errorf("%v s without a delivery: got the pauses %+v, want %d", length, got, want)
		}
	}
}

func TestStallInAnyPeriod(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.flow(3000)
	began := q.at

	for range 2 {
		q.resume(30, 30)
		q.flow(3)
	}

	for name, c := range map[string]struct {
		ledger.Options
		want int
	}{
		"a long log":         {ledger.Options{}, 2},
		"only the stalls":    {ledger.Options{Since: Time(began + 1)}, 2},
		"after them":         {ledger.Options{Since: Time(q.at - 1)}, 0},
		"a window":           {ledger.Options{Window: time.Minute}, 2},
		"a window with less": {ledger.Options{Window: 35 * time.Second}, 1},
	} {
		a := New(c.Options)
		a.Limits.Cells = 50
		found := ofKind(read(t, a, q.Lines()).Snapshot(ledger.ExternalFacts{}), Slow)
		if len(found) != c.want {
			t.Errorf("%s: got the slow findings %+v, want %d", name, found, c.want)
		}
		for _, f := range found {
			if f.Ongoing || f.Until.Sub(f.Since) != 30*time.Second {
				t.Errorf("%s: got %+v, want a finding that ended after 30 s", name, f)
			}
		}
	}
}

func TestFaultsWithDifferentCausesDoNotRecur(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(135, `"kind":"reachable","reason":"all_brokers","from":`+q.Stamp(101))
	q.resume(36, 36)
	q.flow(200)

	for range 30 {
		d := q.take(1)
		d.Ack(q.at+0.1, "accept", timedOut)
	}

	q.flow(200)
	found := ofKind(reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}), Broker)
	if len(found) != 2 || found[0].Ongoing || found[1].Ongoing {
		t.Errorf("broker findings: got %+v, want two that have ended", found)
	}
}

func TestOnePartitionStandsStill(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	other := &steadyQueue{Consumer: q.Member("pod-b")}
	other.Partition = 1
	other.flow(140)
	outside := standing{at: 141, start: 100, end: 140, lag: 40}.brokers(q.Consumer)
	g := outside.Brokers.Groups["billing"]
	g.Partitions[0].Log.Arrived = []int64{10, 30, 60, 140, 140}
	flowing := standing{at: 141, start: 140, end: 140}.brokers(other.Consumer).Brokers.Groups["billing"].Partitions[0]
	flowing.Partition = 1
	g.Partitions = append(g.Partitions, flowing)
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, outside), "ok ok finding behind",
		`Nothing is being delivered from partition 0 of topic "orders"`)
}

func TestBacklogHidesNoRiseOfRejects(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.flow(400)
	q.resume(1, 2000)
	for range 50 {
		q.flow(9)
		d := q.take(1)
		d.Ack(q.at+0.1, "reject", Accepted, d.Letters())
	}
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok ok not_checked",
		`rejected records in topic "orders" rose from 0 % to 10 %`)
}

func TestPartitionThatAnotherProxyServedIsNotPaused(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.next += 60
	q.resume(60, 1)
	q.flow(30)
	r := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{OneProxy: true})
	if len(r.Findings)+len(r.Notes) > 0 {
		t.Errorf("got the findings %+v and the notes %q, want none", r.Findings, r.Notes)
	}
}

func TestQuietQueuesDoNotDisplaceAStall(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.resume(25, 25)
	q.Group = "quiet"

	for range 500 {
		q.resume(30, 1)
	}

	a := New(ledger.Options{})
	a.Limits.Bursts = 40
	r := read(t, a, q.Lines()).Snapshot(ledger.ExternalFacts{})
	if a.Used.Bursts > 50 || brief(r) != "slow" {
		t.Errorf("got %d bursts and %+v, want at most 50 bursts and one slow finding", a.Used.Bursts, r.Findings)
	}
}

func TestOutageDoesNotExplainAnEarlierMove(t *testing.T) {
	t.Parallel()
	for _, deploys := range []bool{true, false} {
		q := newSteadyQueue()
		quiet := 200
		if deploys {
			q.Close(q.at+0.5, Accepted)
			q.replace()
			quiet = 40
		}

		q.Partition = 1
		q.flow(quiet)
		q.Control(q.at+40, `"kind":"reachable","reason":"one_broker","detail":"kafka-3:9092","from":`+q.Stamp(q.at))
		q.flow(80)
		expect(t, q.Log, ledger.Options{}, ledger.ExternalFacts{OneProxy: true}, "")
	}
}

func TestPauseLastsBeyondTheLastLineOfATopic(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	outside := standing{at: 130, start: 100, lag: 20, end: 120}.brokers(q.Consumer)
	if r := reportOn(q.String(), ledger.Options{Sink: "kafka:audit"}, outside); !strings.Contains(fmt.Sprint(r.Notes),
		"no delivery for 30 s") {
		t.Errorf("notes: got %q, want \"no delivery for 30 s\"", r.Notes)
	}
}

func TestManyExpiredLocksAreNoSuccess(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	busy := q.Member("pod-b")
	busy.Partition = 1
	busy.Deliver(100, 0, 99, 1).Lapse(160, "lock_expired")
	q.flow(80)
	if r := reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}); r.Checks[Succeeds] == OK {
		t.Errorf("succeeds check: got ok (%v), want another result", r.Topics[0].Reasons)
	}
}

// A copy of the audit topic has the closes in another partition than the deliveries.
func TestCloseIsReadBeforeItsMember(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Close(q.at+1, Accepted)
	closing := len(q.Lines()) - 1
	q.replace()
	q.resume(60, 60)
	lines := q.Lines()
	a := read(t, New(ledger.Options{}), lines[closing:])
	if r := read(t, a, lines[:closing]).Snapshot(ledger.ExternalFacts{}); len(r.Findings) > 0 {
		t.Errorf("findings: got %+v, want none", r.Findings)
	}
}

func TestOutageOfOneBrokerDoesNotLengthenThatOfAll(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(141, `"kind":"reachable","reason":"all_brokers","from":`+q.Stamp(101))
	q.Control(190, `"kind":"reachable","reason":"one_broker","detail":"kafka-3:9092","from":`+q.Stamp(130))
	q.resume(42, 42)
	q.flow(100)
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}),
		"ok finding not_checked broker; slow", "to any broker for 40 s")
}

func TestStallThatGoesOnIsNoSuccess(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	other := &steadyQueue{Consumer: q.Member("pod-b")}
	other.Partition = 1
	other.flow(300)
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok not_checked not_checked",
		"no completed fetch")
	q.Requests(101, 250, 300, EmptyFetches)
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}), "ok ok not_checked",
		"No consumer, partition or period")
}

// The brokers are asked before and after the log is read. If a stall ends in between, they have no lag, and the log
// lacks the end.
func TestStallThatEndsJustBeyondTheLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		stall, reading int64 // in seconds
		waiting        int64 // records beyond the log, at the first survey
		allNew         bool  // or else one has arrived each second
		want           CheckResult
	}{
		"a long stall":                  {stall: 60, reading: 5, waiting: 60, want: NotChecked},
		"a short stall":                 {stall: 22, reading: 5, waiting: 22, want: NotChecked},
		"the log is slow to read":       {stall: 70, reading: 45, waiting: 70, want: NotChecked},
		"the producer has just resumed": {stall: 60, reading: 5, waiting: 60, allNew: true, want: OK},
		"the producer has stopped":      {stall: 60, reading: 5, want: OK},
	} {
		t.Run(name, func(t *testing.T) {
			q := newSteadyQueue()
			other := &steadyQueue{Consumer: q.Member("pod-b")}
			other.Partition = 1
			asked, end := 100+c.stall, 100+c.waiting
			other.flow(int(asked))

			outside := standing{at: asked + c.reading - 5, start: end, end: end}.brokers(q.Consumer)
			outside.Brokers.Earlier = standing{
				at:     asked,
				start:  100,
				end:    end,
				lag:    c.waiting,
				arrive: 1,
			}.brokers(q.Consumer).Brokers.Earlier
			if c.allNew {
				outside.Brokers.Earlier.Groups["billing"].Partitions[0].Log.Arrived = []int64{60, 60, 60, 120, 160}
			}

			flowing := standing{at: asked, start: asked,
				end: asked}.brokers(other.Consumer).Brokers.Groups["billing"].Partitions[0]
			flowing.Partition = 1
			g := outside.Brokers.Groups["billing"]
			g.Partitions = append(g.Partitions, flowing)
			r := reportOn(q.String(), ledger.Options{Sink: "kafka:audit"}, outside)
			checkAnswers(t, r, "ok "+string(c.want)+" ok", "")
			if isNamed := strings.Contains(fmt.Sprint(r), "had no delivery"); isNamed != (c.want != OK) {
				t.Errorf("the stall is named: %v, want that only if records have waited", isNamed)
			}
		})
	}
}

func TestOutagesInARow(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	for range 4 {
		q.Control(q.at+70,
			`"kind":"reachable","reason":"one_broker","detail":"kafka-1.kafka:9092","from":`+q.Stamp(q.at+15))
		q.resume(70, 70)
		q.flow(20)
	}
	if found := ofKind(reportOn(q.String(), ledger.Options{}, ledger.ExternalFacts{}), Broker); len(found) != 4 {
		t.Errorf("%d of 4 outages are named: %+v", len(found), found)
	}
}

func TestCrashOnAnIdleQueueIsNoStall(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		hasEmptyFetches bool
		records         int64
		want            string
	}{
		"the new member finds nothing": {true, 1, ""},
		"it finds a record at once":    {false, 1, "slow"},
		"it gets a backlog later":      {true, 60, "slow"},
	} {
		t.Run(name, func(t *testing.T) {
			q := newSteadyQueue()
			q.replace()
			if c.hasEmptyFetches {
				q.Requests(q.at+45, q.at+58, 26, EmptyFetches)
			}
			q.resume(60, c.records)
			q.flow(30)
			expect(t, q.Log, ledger.Options{}, ledger.ExternalFacts{}, c.want)
		})
	}
}
