package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// answers returns the findings and the three answers of the first topic, in a form that a test can write.
func answers(r *Report) string {
	c := r.Topics[0].Checks
	return strings.TrimSpace(fmt.Sprint(c[Accounted], " ", c[Succeeds], " ", c[KeepsUp], " ", brief(r)))
}

func checkAnswers(t *testing.T, r *Report, want, text string) {
	t.Helper()
	if got := answers(r); got != want || !strings.Contains(fmt.Sprint(r), text) {
		t.Errorf("got %q, want %q with %q in\n%+v", got, want, text, r)
	}
}

// flow describes a partition at the time 300, which has had steady rates, in records a second.
type flow struct {
	arrive, finish int64
	backlog        int64 // at the time 0
	logStart       int64
	members        int
	config         sharelag.Config
	topic          sharelag.Config
}

func (f flow) survey(at int64) *sharelag.Snapshot {
	end, start := f.backlog+f.arrive*at, f.finish*at
	lag := end - start
	p := sharelag.Partition{
		Group:   "billing",
		Topic:   "orders",
		TopicID: TopicID("orders"),
		Start:   start,
		Lag:     &lag,
		Log:     &sharelag.Log{Start: f.logStart, End: end},
	}

	for _, age := range sharelag.Ages {
		p.Log.Arrived = append(p.Log.Arrived, f.arrive*min(int64(age.Seconds()), at))
	}

	g := &sharelag.Group{Described: true, State: "Stable", Partitions: []sharelag.Partition{p}, Config: f.config}
	for i := range f.members {
		g.Members = append(g.Members, sharelag.Member{
			ID:         fmt.Sprint(i),
			ClientID:   "direct\x1b",
			Subscribed: []string{"orders"},
			Assigned:   map[string][]int32{"orders": {0}},
		})
	}

	return &sharelag.Snapshot{
		At:     Time(float64(at)),
		Groups: map[string]*sharelag.Group{"billing": g},
		Topics: map[string]sharelag.Config{"orders": f.topic},
	}
}

func (f flow) brokers() ledger.ExternalFacts {
	s := f.survey(305)
	s.Earlier = f.survey(300)
	return ledger.ExternalFacts{Brokers: s}
}

// log writes a batch for each second, except for those that skip names.
func (f flow) log(skip func(second int64) bool) *Log {
	l := new(Log)
	for i := int64(0); i < 300 && f.finish > 0; i++ {
		if skip == nil || !skip(i) {
			l.Member("pod-a").Deliver(float64(i), i*f.finish, (i+1)*f.finish-1, 1).Ack(float64(i)+0.5, "accept")
		}
	}
	l.Control("pod-a", 300, `"kind":"digest"`)
	return l
}

// A dead letter is safe only in its topic.
func TestSpooledLettersAreNotAccountedFor(t *testing.T) {
	t.Parallel()
	l := new(Log)
	a := l.Member("pod-a")
	d := a.Deliver(0, 0, 9, 1)
	d.Ack(1, "reject", Accepted, strings.Replace(d.Letters(), "produced", "spooled", 1))
	a.Deliver(2, 10, 99, 1).Ack(3, "accept")
	a.Line("share.dead_letter", 30, d.Part(0, 5).Letters())
	checkAnswers(t, read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{}),
		"not_checked not_checked not_checked", "4 dead letters went to a proxy's spool")

	listed := read(t, New(ledger.Options{KeepRecords: true}), l.Lines()).Ledger.Records(ledger.OutcomeSpooled,
		ledger.ExternalFacts{})
	if len(listed) != 1 || listed[0].First != 6 || listed[0].Last != 9 || listed[0].Proxy != "pod-a" {
		t.Errorf("spooled records: got %+v, want offsets 6 to 9 on pod-a", listed)
	}

	a.Line("share.dead_letter", 31, Letters(6, 9, "too large"))
	checkAnswers(t, read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{}),
		"finding not_checked not_checked lost [no_payload:4]", "too large")
}

// The line of a Release names the dead letters. A log that begins after it, as a rotated file may, proves no loss.
func TestLogBeginsAfterTheLastRelease(t *testing.T) {
	t.Parallel()
	for name, outside := range map[string]ledger.ExternalFacts{
		"alone":            {},
		"with the brokers": flow{backlog: 100, config: sharelag.Config{sharelag.DeliveryLimit: "5"}}.brokers(),
	} {
		for skipped, want := range []ledger.Balance{{Lost: 10}, {Lost: 10}, {Unknown: 10}} {
			l := &Log{LimitSource: "broker"}
			d := l.Member("pod-a").Deliver(0, 0, 9, 5)
			d.Ack(1, "release")
			d.Lapse(1, "released")
			got := read(t, New(ledger.Options{}), l.Written()[skipped:]).Snapshot(outside).Topics[0]
			if got.Balance.Lost != want.Lost || got.Balance.Unknown != want.Unknown || got.Checks[Accounted] == OK {
				t.Errorf("%s, without the first %d lines: got %s with %+v, want not ok with %d lost and %d unknown",
					name, skipped, got.Checks[Accounted], got.Balance, want.Lost, want.Unknown)
			}
		}
	}
}

// A log that begins in the middle of the work has the end of old deliveries, but not the ones that came between them
// and its first.
func TestHoleBeforeTheLogIsNotUnseen(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		old     func(held *Delivery, a Consumer)
		skipped int
		unseen  int64
	}{
		"an old acknowledgement": {func(held *Delivery, _ Consumer) { held.Ack(3, "accept") }, 1, 0},
		"a redelivery":           {func(_ *Delivery, a Consumer) { a.Deliver(11, 0, 9, 2).Ack(12, "accept") }, 1, 0},
		"the whole log":          {func(held *Delivery, _ Consumer) { held.Ack(3, "accept") }, 0, 10},
	} {
		l := new(Log)
		a := l.Member("pod-a")
		c.old(a.Deliver(0, 0, 9, 1), a)
		a.Deliver(13, 20, 29, 1).Ack(14, "accept")
		a.Control(15, `"kind":"stop"`)
		if got := read(t, New(ledger.Options{}), l.Written()[c.skipped:]).
			Snapshot(ledger.ExternalFacts{}).Topics[0].Balance; got.Unseen != c.unseen || got.Accepted != 20 {
			t.Errorf("%s: %v, want 20 accepted and %d unseen", name, got, c.unseen)
		}
	}
}

// Without the brokers, nobody knows whether a record comes again after its second delivery. The limit may be 2.
func TestWaitingDependsOnTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	l := &Log{LimitSource: "assumed"}
	a := l.Member("pod-a")
	a.Deliver(0, 0, 9, 1).Ack(1, "release")
	a.Deliver(2, 0, 9, 2).Ack(3, "release")
	r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
	if row := r.Topics[0]; row.Checks[Accounted] != NotChecked ||
		!strings.Contains(row.Reasons[Accounted], "10 records may be lost") {
		t.Errorf(`topic: got %+v, want accounted not_checked with "10 records may be lost"`, row)
	}
}

func TestFailedPolicyIsNoted(t *testing.T) {
	t.Parallel()
	l := new(Log)
	l.Member("pod-a").Deliver(0, 0, 9, 1).Ack(1, "accept", Accepted, `"policy":[{"name":"validate","action":"failed"}]`)
	if r := read(t, New(ledger.Options{}), l.Lines()).
		Snapshot(ledger.ExternalFacts{}); !strings.Contains(fmt.Sprint(r.Notes),
		"failed to decide on the acknowledgement for 10 records") {
		t.Errorf("notes: got %q, want a policy failure for 10 acknowledgements", r.Notes)
	}
}

func TestKeepsUp(t *testing.T) {
	t.Parallel()
	window := sharelag.Config{sharelag.Window: "2000"}
	for name, c := range map[string]struct {
		flow
		withLog, alone, text string
	}{
		"healthy": {
			flow{arrive: 10, finish: 10, members: 2},
			"ok ok ok",
			"not_checked not_checked ok",
			"No record has been waiting",
		},
		"a nightly batch": {
			flow{arrive: 1, finish: 10, backlog: 9000, members: 2},
			"ok ok ok",
			"not_checked not_checked ok",
			"The backlog will be gone",
		},
		"too much arrives": {
			flow{arrive: 20, finish: 10, members: 2},
			"ok ok finding behind",
			"not_checked not_checked finding behind",
			"20 records/s arrive, and 10",
		},
		"a standing lag": {
			flow{arrive: 10, finish: 10, backlog: 9000, members: 2},
			"ok ok finding behind",
			"not_checked not_checked finding behind",
			"is not shrinking",
		},
		"no members": {
			flow{backlog: 4280},
			"not_checked not_checked finding behind",
			"not_checked not_checked finding behind",
			"No member is fetching",
		},
		"a long job": {
			flow{backlog: 1, members: 1},
			"not_checked not_checked not_checked",
			"not_checked not_checked not_checked",
			"records that members are still processing",
		},
		"room in the window": {
			flow{finish: 500, backlog: 1e6, members: 4, config: window},
			"ok ok ok",
			"not_checked not_checked ok",
			"The backlog will be gone",
		},
	} {
		t.Run(name, func(t *testing.T) {
			checkAnswers(t, read(t, New(ledger.Options{}), c.log(nil).Lines()).Snapshot(c.brokers()), c.withLog, c.text)
			checkAnswers(t, New(ledger.Options{}).Snapshot(c.brokers()), c.alone, c.text)
		})
	}
}

// The brokers' two answers are not from the same instant, so they can show progress where there is none.
func TestStandstillIsNotSlowness(t *testing.T) {
	t.Parallel()
	f := flow{arrive: 20, finish: 10, members: 2}
	dead := f.log(func(second int64) bool { return second >= 280 })
	r := read(t, New(ledger.Options{}), dead.Lines()).Snapshot(f.brokers())
	if behind := ofKind(r, Behind); len(behind) != 1 || !strings.Contains(behind[0].Text, "is being settled, while") ||
		strings.Contains(behind[0].Advice, "Add members") {
		t.Errorf(`findings: got %+v, want one behind with "is being settled, while" and no advice to add members`,
			r.Findings)
	}
}

func TestHotPartitionHasItsShareOfArrivals(t *testing.T) {
	t.Parallel()
	hot := flow{arrive: 20, finish: 10, members: 1}
	for otherArrives, text := range map[int64]string{
		1:  "and received 95 % of the last minute",
		20: "and received 50 % of the last minute",
	} {
		outside := hot.brokers()
		for _, s := range []*sharelag.Snapshot{outside.Brokers, outside.Brokers.Earlier} {
			other := flow{arrive: otherArrives, finish: otherArrives}.survey(300).Groups["billing"].Partitions[0]
			other.Partition = 1
			s.Groups["billing"].Partitions = append(s.Groups["billing"].Partitions, other)
		}
		checkAnswers(t, New(ledger.Options{}).Snapshot(outside), "not_checked not_checked finding behind", text)
	}
}

func TestNeglectedPartition(t *testing.T) {
	t.Parallel()
	draining := flow{arrive: 1, finish: 10, backlog: 9000, members: 2}
	outside := draining.brokers()
	for _, s := range []*sharelag.Snapshot{outside.Brokers, outside.Brokers.Earlier} {
		stalled := flow{backlog: 50}.survey(300).Groups["billing"].Partitions[0]
		stalled.Partition = 1
		s.Groups["billing"].Partitions = append(s.Groups["billing"].Partitions, stalled)
	}
	checkAnswers(t, read(t, New(ledger.Options{}), draining.log(nil).Lines()).Snapshot(outside), "ok ok finding behind",
		`from partition 1 of topic "orders"`)
}

func TestHoles(t *testing.T) {
	t.Parallel()
	middle := func(second int64) bool { return second/10 == 10 }
	healthy := flow{arrive: 10, finish: 10, members: 1}
	with := func(change func(*flow)) ledger.ExternalFacts {
		f := healthy
		change(&f)
		return f.brokers()
	}

	for name, c := range map[string]struct {
		skip       func(int64) bool
		options    ledger.Options
		outside    ledger.ExternalFacts
		want, text string
	}{
		"files": {middle, ledger.Options{}, ledger.ExternalFacts{}, "finding ok not_checked unseen",
			"moved past 100 records"},
		"one proxy": {middle, ledger.Options{}, ledger.ExternalFacts{OneProxy: true},
			"not_checked ok not_checked", "This proxy's log has no delivery of 100 offsets"},
		"before the period": {middle, ledger.Options{Since: Time(200)}, ledger.ExternalFacts{},
			"ok ok not_checked", "1,000 accepted"},
		"a line on its way": {func(s int64) bool {
			return s == 298
		}, ledger.Options{Sink: "kafka:"}, ledger.ExternalFacts{}, "ok ok not_checked", "10 that the brokers delivered after the last audit event"},
		"no proxy": {middle, ledger.Options{}, healthy.brokers(), "finding ok ok unseen", `"direct\x1b"`},
		"retention": {middle, ledger.Options{}, with(func(f *flow) {
			f.logStart = 2000
		}), "finding ok ok unseen", `100 records in topic "orders" were deleted`},
		"compaction": {middle, ledger.Options{}, with(func(f *flow) {
			f.topic = sharelag.Config{sharelag.CleanupPolicy: "compact"}
		}), "not_checked ok ok", "compacted"},
		"the last proxy is gone": {func(s int64) bool {
			return s >= 200
		}, ledger.Options{}, healthy.brokers(), "finding ok ok unseen", "moved past 1,000 records"},
	} {
		t.Run(name, func(t *testing.T) {
			checkAnswers(t, read(t, New(c.options), healthy.log(c.skip).Lines()).Snapshot(c.outside), c.want, c.text)
		})
	}
}

// A pod without a proxy that has a partition to itself leaves no hole in the log.
func TestPartitionThatNoProxySaw(t *testing.T) {
	t.Parallel()
	var l Log
	m := l.Member("pod-a")
	m.Partition = 1
	newTraffic(1).work(m, 0, 300, 1, 5, 0)
	outside := flow{arrive: 10, finish: 10, members: 1}.brokers()
	checkAnswers(t, read(t, New(ledger.Options{}), l.Lines()).Snapshot(outside), "finding ok not_checked unseen",
		"moved past 1,200 records")
	outside.CompleteSince = Time(295)
	checkAnswers(t, read(t, New(ledger.Options{}), l.Lines()).Snapshot(outside), "not_checked ok not_checked",
		"moved past 1,200 offsets")
}

func TestAnswersFromTheLog(t *testing.T) {
	t.Parallel()
	const clear = "ok ok not_checked"
	steady := func(w *traffic, m Consumer, from, to float64) { w.work(m, from, to, 1, 5, 0) }
	badRecords := func(w *traffic, m Consumer, share float64) {
		for at := range 100 {
			d := w.deliver(m, float64(at), 10)
			d.AckEach(float64(at)+0.05, func(int64) string {
				return map[bool]string{true: "reject", false: "accept"}[w.rng.Float64() < share]
			}, Accepted, d.Letters())
		}
	}

	for name, c := range map[string]struct {
		write      func(w *traffic, a, b Consumer)
		options    ledger.Options
		want, text string
	}{
		"everything is rejected from the start": {write: func(w *traffic, a, b Consumer) {
			badRecords(w, a, 1)
		}, want: "ok finding not_checked failing", text: "no healthy period"},
		"most is rejected from the start": {write: func(w *traffic, a, b Consumer) {
			badRecords(w, a, 0.7)
		}, want: "ok not_checked not_checked", text: "from a healthy period"},
		"an outage has just begun": {write: func(w *traffic, a, b Consumer) {
			steady(w, a, 0, 100)
			w.work(a, 101, 105, 1, 5, 1)
		}, want: "ok not_checked not_checked", text: "too short a time"},
		"a pod is alone with bad records": {write: func(w *traffic, a, b Consumer) {
			badRecords(w, a, 0.2)
			b.Partition = 1
			steady(w, b, 0, 100)
		}, want: "ok not_checked not_checked", text: "the records or that client"},
		"a pod does well on its other partition": {write: func(w *traffic, a, b Consumer) {
			badRecords(w, a, 0.5)
			a.Partition = 1
			steady(w, a, 0, 100)
			b.Partition = 2
			steady(w, b, 0, 100)
		}, want: "ok not_checked not_checked", text: "in partition 0 are rejected"},
		"one takes nearly all": {write: func(w *traffic, a, b Consumer) {
			for at := 0.0; at < 100; at += 10 {
				w.deliver(a, at, 400).Ack(at+8, "accept")
				w.deliver(b, at, 10).Ack(at+0.2, "accept")
			}
		}, want: "ok finding not_checked outlier pod-a/worker", text: "400 records (peers: 10)"},
		"a broker restarts before the period": {write: func(w *traffic, a, b Consumer) {
			w.deliver(a, 0, 5).Lapse(1, "broker_closed")
			b.Deliver(9, 0, 4, 1).Ack(10, "accept")
			steady(w, b, 20, 100)
		}, options: ledger.Options{Since: Time(50)}, want: clear},
		"a Release is on its way": {write: func(w *traffic, a, b Consumer) {
			steady(w, b, 0, 100)
			d := w.deliver(a, 100, 5)
			b.Deliver(101, d.First, d.Last, 2)
		}, options: ledger.Options{Sink: "kafka:"}, want: clear},
		"a member hung and closed before the period": {write: func(w *traffic, a, b Consumer) {
			d := w.deliver(a, 0, 5)
			d.Expire()
			b.Deliver(10, d.First, d.Last, 2).Ack(11, "accept")
			a.Close(70, Accepted)
			steady(w, b, 12, 300)
		}, options: ledger.Options{Since: Time(200)}, want: clear},
		"a late Accept got a dead letter": {write: func(w *traffic, a, b Consumer) {
			d := untilLast(a, 0, 0)
			d.Expire()
			a.Line("share.dead_letter", 18, d.Letters())
			d.Ack(19, "accept")
			w.next = 1
			steady(w, b, 20, 100)
		}, want: clear, text: "A redrive would repeat that processing"},
		"the log of a plugin": {write: func(w *traffic, a, b Consumer) {
			a.Line("share.ack", 20,
				`"ack":{"asked":[{"first":0,"last":1,"type":"accept"}],"forwarded":"same"},`+Accepted)
		}, want: "not_checked not_checked not_checked log_incomplete pod-a", text: "audit plugin"},
	} {
		t.Run(name, func(t *testing.T) {
			var l Log
			c.write(newTraffic(1), l.Member("pod-a"), l.Member("pod-b"))
			checkAnswers(t, read(t, New(c.options), l.Lines()).Snapshot(ledger.ExternalFacts{}), c.want, c.text)
		})
	}
}

func TestAcknowledgementThatABrokerNeverGot(t *testing.T) {
	t.Parallel()
	var l Log
	d := l.Member("pod-a").Deliver(0, 0, 9, 1)
	d.Ack(2, "accept",
		`"verdict":{"state":"not_sent","scope":"request","answered_by":"proxy","reason":"connection_ended"}`)
	d.Lapse(2.1, "broker_closed")
	l.Member("pod-b").Deliver(60, 0, 9, 1).Ack(61, "accept")
	a := New(ledger.Options{})
	addAll(a, []byte(strings.Replace(l.String(), `"forwarded":"same"`, `"forwarded":[]`, 1)))

	if got := brief(a.Snapshot(ledger.ExternalFacts{})); got != "repeated [broker_closed:10]" {
		t.Errorf("findings: got %q, want repeated [broker_closed:10]", got)
	}
}

// The proxy assumes a limit of 5, and the group has 3.
func TestLowerDeliveryLimit(t *testing.T) {
	t.Parallel()
	var l Log
	w, m := newTraffic(1), l.Member("pod-a")
	w.next = 5

	for count := 1; count <= 3; count++ {
		m.Deliver(float64(count), 0, 4, count).Ack(float64(count)+0.5, "release")
	}

	w.work(m, 4, 60, 1, 5, 0)
	a := New(ledger.Options{})
	addAll(a, []byte(strings.ReplaceAll(l.String(), `"limit_source":"broker"`, `"limit_source":"assumed"`)))
	limit := func(n string) ledger.ExternalFacts {
		return ledger.ExternalFacts{
			Brokers: &sharelag.Snapshot{
				Groups: map[string]*sharelag.Group{"billing": {Config: sharelag.Config{sharelag.DeliveryLimit: n}}},
			},
		}
	}

	checkAnswers(t, a.Snapshot(ledger.ExternalFacts{}), "finding ok not_checked lost [delivery_limit:5]",
		"share.delivery.count.limit is above 3")
	checkAnswers(t, a.Snapshot(limit("3")), "finding ok not_checked lost [delivery_limit:5]", "")
	checkAnswers(t, a.Snapshot(limit("5")), "not_checked ok not_checked", "no redelivery of 5 offsets")
	checkAnswers(t, a.Snapshot(ledger.ExternalFacts{OneProxy: true}), "not_checked ok not_checked", "DescribeConfigs")
}

func TestRecordsAfterThePeriodAreNotUnknown(t *testing.T) {
	t.Parallel()
	for unlogged, want := range map[int64]CheckResult{0: OK, 50: NotChecked} {
		q := newSteadyQueue()
		q.next += unlogged
		q.flow(100)
		outside := standing{at: 201, start: q.next, end: q.next}.brokers(q.Consumer)
		r := reportOn(q.String(), ledger.Options{Until: Time(100.5)}, outside)
		if r.Checks[Accounted] != want {
			t.Errorf("accounted with %d unlogged: got %s (%v), want %s",
				unlogged, r.Checks[Accounted], r.Topics[0].Reasons, want)
		}
	}
}

func TestRetentionDeletesReleasedRecords(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	d := q.take(10)
	d.Ack(q.at+0.1, "release")
	q.flow(30)
	outside := standing{at: 132, start: 140, end: 140}.brokers(q.Consumer)
	outside.Brokers.Groups["billing"].Partitions[0].Log.Start = 107
	checkAnswers(t, reportOn(q.String(), ledger.Options{}, outside), "not_checked ok ok",
		"no longer has 7 offsets that awaited redelivery")
}

func TestBacklogGetsFactsAndNoAdvice(t *testing.T) {
	t.Parallel()
	f := flow{arrive: 20, finish: 10, members: 2, config: sharelag.Config{sharelag.Window: "200"}}
	for held, cause := range map[int64]ledger.Cause{10: CauseTooSlow, 200: CauseWindowFull} {
		l := f.log(nil)
		l.Member("pod-a").Deliver(300, 3000, 3049+held, 1)
		behind := ofKind(reportOn(l.String(), ledger.Options{}, f.brokers()), Behind)
		if len(behind) != 1 || behind[0].Causes[cause] == 0 || behind[0].Advice != "" {
			t.Errorf("behind findings with %d held: got %+v, want one with the cause %s and no advice",
				held, behind, cause)
		}
	}
}

func TestRepeatingABatchIsNotKeepingUp(t *testing.T) {
	t.Parallel()
	l := Log{Lock: 30}
	m := l.Member("pod-a")
	m.Deliver(1, 0, 69, 1).Expire()
	m.Deliver(36, 0, 69, 2)
	lag := int64(70)
	p := sharelag.Partition{
		Group:   "billing",
		Topic:   "orders",
		TopicID: TopicID("orders"),
		Lag:     &lag,
		Log:     &sharelag.Log{End: 70, Arrived: []int64{0, 0, 70, 70, 70}},
	}

	member := sharelag.Member{ID: m.ID, Subscribed: []string{"orders"}, Assigned: map[string][]int32{"orders": {0}}}
	g := &sharelag.Group{
		Described:  true,
		State:      "Stable",
		Members:    []sharelag.Member{member},
		Partitions: []sharelag.Partition{p},
	}

	outside := ledger.ExternalFacts{
		Brokers: &sharelag.Snapshot{At: Time(40), Groups: map[string]*sharelag.Group{"billing": g}},
	}

	row := read(t, New(ledger.Options{}), l.Lines()).Snapshot(outside).Topics[0]
	if row.Checks[KeepsUp] != NotChecked || !strings.Contains(row.Reasons[KeepsUp], "redelivered records") {
		t.Errorf("keeps_up is %s: %s; want it not checked, because the records have come again",
			row.Checks[KeepsUp], row.Reasons[KeepsUp])
	}
}

// The proxy has restarted, and fell silent before the first delivery of its new run.
func TestGroupGoesOnBehindASilentProxy(t *testing.T) {
	t.Parallel()
	for passed, want := range map[int64]CheckResult{1000: OK, 1100: NotChecked} {
		l := thousandAccepted()
		l.Control("pod-a", 101, `"kind":"stop"`)
		outside := standing{at: 140, start: passed, end: passed}.brokers(l.Member("pod-a"))
		outside.Now = Time(140)
		outside.Silent = map[string]time.Time{"pod-a/2": Time(110)}
		if got := reportOn(l.String(), ledger.Options{Sink: "kafka:audit"}, outside).Checks[Succeeds]; got != want {
			t.Errorf("the group is at %d: succeeds is %s, want %s", passed, got, want)
		}
	}
}

// The group was reset to its first record, and the broker goes on from its old position.
func TestLagOfSettledRecordsIsNotOK(t *testing.T) {
	t.Parallel()
	l := new(Log)
	l.Member("pod-a").Deliver(1, 0, 9, 1).Ack(2, "accept")
	l.Control("pod-a", 305, `"kind":"digest"`)
	r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(flow{backlog: 10, members: 1}.brokers())
	if got := r.Topics[0].Checks[KeepsUp]; got != NotChecked ||
		!strings.Contains(r.Topics[0].Reasons[KeepsUp], "reset") {
		t.Errorf("keeps up is %s: %s; want it not checked, with a word about a reset",
			got, r.Topics[0].Reasons[KeepsUp])
	}
}

// A broker reports no error for a record that it has archived.
func TestLateAcceptAtALimitThatOnlyTheBrokersKnow(t *testing.T) {
	t.Parallel()
	l := &Log{Lock: 10}
	m := l.Member("pod-a")
	m.Deliver(1, 0, 4, 1).Ack(2, "release")
	m.Deliver(3, 0, 4, 2).Ack(20, "accept", Accepted)
	w := newTraffic(1)
	w.next = 5
	w.work(m, 21, 60, 1, 5, 0)
	log := strings.ReplaceAll(l.String(), `"limit_source":"broker"`, `"limit_source":"assumed"`)

	for limit, want := range map[string]CheckResult{"2": Found, "5": NotChecked} {
		group := &sharelag.Group{Config: sharelag.Config{sharelag.DeliveryLimit: limit}}
		facts := ledger.ExternalFacts{Brokers: &sharelag.Snapshot{Groups: map[string]*sharelag.Group{"billing": group}}}
		if r := reportOn(log, ledger.Options{}, facts); r.Checks[Accounted] != want {
			t.Errorf("limit %s: accounted is %s, want %s: %q", limit, r.Checks[Accounted], want, brief(r))
		}
	}
}
