package findings

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// untilLast releases records until their last delivery, which it returns.
func untilLast(m Consumer, first, last int64) *Delivery {
	for count := 1; count < Limit; count++ {
		m.Deliver(float64(count), first, last, count).Ack(float64(count)+0.5, "release")
	}
	return m.Deliver(Limit, first, last, Limit)
}

func TestRepeatedAndLost(t *testing.T) {
	for _, c := range []struct {
		name  string
		write func(a, b Consumer)
		want  string
	}{
		{"released", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(1, "release")
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, ""},
		{"released without an answer", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(1, "release", NoAnswer)
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, ""},
		{"expired, and has not come again", func(a, b Consumer) { a.Deliver(0, 0, 9, 1).Expire() }, ""},
		{"expired, and some came again", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Expire()
			b.Deliver(10, 0, 3, 2).Ack(11, "accept")
		}, "repeated [lock_expired:4]"},
		{"late Accept", func(a, b Consumer) {
			d := a.Deliver(0, 0, 9, 1)
			d.Part(0, 4).Ack(5, "accept")
			d.Part(5, 9).Expire()
			d.Part(5, 9).Ack(15, "accept", Refused)
			b.Deliver(10, 5, 9, 2).Ack(11, "accept")
		}, "repeated [late_ack:5]"},
		{"late Accept without an error", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(11.5, "accept")
			b.Deliver(10, 0, 9, 2).Ack(11, "accept")
		}, "repeated [late_ack:10]"},
		{"twice counts once", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Lapse(1, "connection_closed")
			b.Deliver(2, 0, 9, 2).Expire()
			a.Deliver(12, 0, 9, 3).Ack(13, "accept")
		}, "repeated [connection_closed:10]"},
		{"clean close", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Lapse(1, "session_closed")
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, ""},
		{"clean close that drops a connection", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Lapse(1, "connection_closed")
			a.Close(0.9, Accepted)
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, ""},
		{"clean close beside a crash", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Lapse(1, "session_closed")
			b.Deliver(2, 0, 2, 2).Lapse(3, "connection_closed")
			b.Deliver(4, 0, 2, 3).Ack(5, "accept")
			b.Deliver(6, 3, 9, 2).Ack(7, "accept")
		}, "repeated [connection_closed:3 session_closed:7]"},
		{"killed pod", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1)
			b.Deliver(30, 0, 9, 2).Ack(31, "accept")
		}, "repeated [end_not_logged:10]; log_incomplete pod-a"},
		{"new leader", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Lapse(4, "leader_changed")
			b.Deliver(2, 0, 9, 1).Ack(3, "accept")
		}, "repeated [leader_changed:10]"},
		{"reset", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(1, "accept")
			b.Deliver(60, 5, 14, 1).Ack(61, "accept")
		}, "repeated [replayed:5]"},
		{"Accept without an answer that was applied", func(a, b Consumer) {
			d := a.Deliver(0, 0, 9, 1)
			d.Ack(1, "accept", NoAnswer)
			d.Lapse(1.1, "connection_closed")
		}, ""},
		{"Accept without an answer that was not", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(1, "accept", NoAnswer)
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, "repeated [ack_unanswered:10]"},
		{"policy", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Changed(1, "accept", "release")
			b.Deliver(2, 0, 9, 2).Ack(3, "accept")
		}, "repeated [policy:10]"},
		{"first delivery before the log", func(a, b Consumer) { b.Deliver(2, 0, 9, 2).Ack(3, "accept") }, ""},
		{"other group and other topic", func(a, b Consumer) {
			a.Deliver(0, 0, 9, 1).Ack(1, "accept")
			b.Group = "shipping"
			b.Deliver(2, 0, 9, 1).Ack(3, "accept")
			a.Topic = "refunds"
			a.Deliver(4, 0, 9, 1).Ack(5, "accept")
		}, ""},
		{"without lines about deliveries", func(a, b Consumer) {
			a.WithoutAcquireLine = true
			b.WithoutAcquireLine = true
			a.Deliver(0, 0, 9, 1).Expire()
			b.Deliver(10, 0, 9, 2).Ack(11, "reject")
		}, "lost [rejected:10]; repeated [lock_expired:10]"},

		{"rejected", func(a, b Consumer) { a.Deliver(0, 0, 9, 1).Ack(1, "reject") }, "lost [rejected:10]"},
		{"some have a letter", func(a, b Consumer) {
			d := a.Deliver(0, 0, 9, 1)
			d.Ack(1, "reject", Accepted, d.Part(0, 6).Letters())
		}, "lost [rejected:3]"},
		{"the letter is lost from the spool", func(a, b Consumer) {
			d := a.Deliver(0, 0, 9, 1)
			d.Ack(1, "reject", Accepted, strings.Replace(d.Letters(), "produced", "spooled", 1))
			a.Line("share.dead_letter", 30, strings.Replace(d.Part(0, 3).Letters(), "produced", "lost", 1))
		}, "broker; lost [letter_lost:4]"}, // the others still wait
		{"refused Reject", func(a, b Consumer) { a.Deliver(0, 0, 9, 1).Ack(1, "reject", Refused) }, ""},
		{"released at the limit", func(a, b Consumer) {
			d := untilLast(a, 0, 1)
			d.Ack(6, "release")
			d.Lapse(6, "released")
		}, "lost [delivery_limit:2]"},
		{"expired at the limit", func(a, b Consumer) { untilLast(a, 0, 1).Expire() }, "lost [delivery_limit:2]"},
		{"accepted just too late at the limit", func(a, b Consumer) {
			untilLast(a, 0, 1).Ack(16, "accept")
		}, "lost [accepted_late:2]"},
		{"accepted without an answer at the limit", func(a, b Consumer) {
			d := untilLast(a, 0, 1)
			d.Ack(6, "accept", NoAnswer)
			d.Expire()
		}, ""},
		{"the letter comes later", func(a, b Consumer) {
			d := untilLast(a, 0, 1)
			d.Expire()
			a.Line("share.dead_letter", 18, d.Letters())
		}, ""},
		{"the last delivery is held", func(a, b Consumer) { untilLast(a, 0, 1) }, ""},
		{"the last delivery dies with its pod", func(a, b Consumer) {
			untilLast(a, 0, 1)
			b.Deliver(60, 2, 2, 1).Ack(61, "accept")
		}, "lost [end_not_logged:2]; log_incomplete pod-a"},
		{"a restarted broker delivers once more", func(a, b Consumer) {
			untilLast(a, 0, 1).Lapse(6, "connection_closed")
			b.Deliver(9, 0, 1, Limit).Ack(10, "accept")
		}, "repeated [connection_closed:2]"},
		{"marker", func(a, b Consumer) {
			for count := 1; count <= Limit; count++ {
				[]Consumer{a, b}[count%2].Deliver(float64(count)*10, 7, 7, count, 7).Expire()
			}
		}, ""},
		{"marker that only the last delivery names", func(a, b Consumer) {
			for count := 1; count < Limit; count++ {
				a.Deliver(float64(count)*10, 7, 7, count).Expire()
			}
			b.Deliver(50, 7, 7, Limit, 7).Expire()
		}, ""},
		{"marker that only a gap shows", func(a, b Consumer) {
			a.Deliver(0, 7, 7, 1).Expire()
			b.Deliver(10, 7, 7, 2).Ack(11, "gap")
		}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var l Log
			c.write(l.Member("pod-a"), l.Member("pod-b"))
			expect(t, &l, ledger.Options{}, ledger.ExternalFacts{}, c.want)
		})
	}
}

func TestPeriod(t *testing.T) {
	var l Log
	a, b := l.Member("pod-a"), l.Member("pod-b")
	a.Deliver(0, 0, 9, 1).Lapse(1, "connection_closed")
	b.Deliver(2, 0, 4, 2).Ack(3, "accept")
	b.Deliver(100, 5, 9, 2).Ack(101, "accept")
	a.Deliver(45, 11, 11, Limit, 11).Expire()
	d := untilLast(a, 10, 10)
	d.Expire()
	a.Line("share.dead_letter", 30, d.Letters())

	r := expect(t, &l, ledger.Options{Since: Time(50)}, ledger.ExternalFacts{}, "repeated [connection_closed:5]")
	if want := (ledger.Counts{Delivered: 5, Redelivered: 5, Accepted: 5}); len(r.Members) != 1 ||
		r.Members[0].Counts != want {
		t.Errorf("members: got %+v, want one with %+v", r.Members, want)
	}
	expect(t, &l, ledger.Options{Until: Time(20)}, ledger.ExternalFacts{}, "repeated [connection_closed:5]")
	expect(t, &l, ledger.Options{Until: Time(1.5)}, ledger.ExternalFacts{}, "")

	// The report ends between the redelivery and the line about the lock.
	l = Log{}
	l.Member("pod-a").Deliver(0, 0, 9, 1).Expire()
	l.Member("pod-b").Deliver(10.1, 0, 9, 2)
	expect(t, &l, ledger.Options{Until: Time(11)}, ledger.ExternalFacts{}, "repeated [lock_expired:10]")
}

// A file that begins after a delivery lacks the only line that says that the offset is a marker.
func TestLogBeginsAfterTheDeliveryOfAMarker(t *testing.T) {
	var l Log
	l.Member("pod-a").Deliver(0, 7, 7, Limit, 7).Expire()
	if r := read(t, New(ledger.Options{}), l.Lines()[1:]).Snapshot(ledger.ExternalFacts{}); len(r.Findings) > 0 {
		t.Errorf("findings: got %q, want none", brief(r))
	}
}

func TestMarkerBeforeTheLogIsNoLossWithOtherEvidence(t *testing.T) {
	var l Log
	m := l.Member("pod-a")
	m.Deliver(5, 7, 7, Limit, 7).Expire()
	m.Requests(0, 1, 3, EmptyFetches)
	lines := slices.DeleteFunc(l.Lines(), func(line string) bool { return strings.Contains(line, "share.acquire") })

	config := sharelag.Config{sharelag.DeliveryLimit: fmt.Sprint(Limit)}
	facts := standing{at: 100, start: 8, end: 8, config: config}.brokers(m)
	if r := read(t, New(ledger.Options{}), lines).Snapshot(facts); len(ofKind(r, Lost)) > 0 {
		t.Errorf("findings: got %q, want no loss", brief(r))
	}
}

func TestTopicIsNamedLater(t *testing.T) {
	var l Log
	a := l.Member("pod-a")
	a.WithoutTopicName = true
	a.Deliver(0, 0, 9, 1).Ack(1, "reject")
	l.Member("pod-a").Deliver(2, 10, 10, 1).Ack(3, "accept")
	a.Topic = "refunds"
	a.Deliver(4, 0, 2, 1).Ack(5, "reject")

	r := expect(t, &l, ledger.Options{Topic: "orders"}, ledger.ExternalFacts{}, "lost [rejected:10]")
	if r.Findings[0].Topic != "orders" || len(r.Topics) != 1 || r.Members[0].Delivered != 11 {
		t.Errorf("report: got %+v, want only the topic orders, and 11 deliveries to the first member", r)
	}
	expect(t, &l, ledger.Options{Topic: TopicID("refunds")}, ledger.ExternalFacts{}, "lost [rejected:3]")
}

// A line names at most four deliveries, however many it acknowledges.
func TestOmittedDeliveries(t *testing.T) {
	var l Log
	a := l.Member("pod-a")
	for i := range int64(3) {
		a.Deliver(float64(i), 2*i, 2*i+1, 1)
	}

	a.Line("share.ack", 4,
		`"ack":{"delivery":[{"first":0,"last":1,"count":1,"acquired":"2026-01-15T09:00:00Z","lock_ms":10000}],"delivery_omitted":2,`+
			`"asked":[{"first":0,"last":4,"type":"accept"},{"first":5,"last":5,"type":"reject"}],"forwarded":"same"},`+
			Accepted)

	r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
	if want := (ledger.Counts{Delivered: 6, Accepted: 5, Rejected: 1}); r.Members[0].Counts != want ||
		brief(r) != "lost [rejected:1]" {
		t.Errorf("got %+v and %q, want %+v and lost [rejected:1]", r.Members[0].Counts, brief(r), want)
	}
}

func TestLinesWithoutTheTimeOfTheirDelivery(t *testing.T) {
	var l Log
	a := l.Member("pod-a")
	first := a.Deliver(0, 0, 9, 1)
	a.Deliver(10, 0, 9, 2).Ack(11, "reject")
	first.Lapse(10, "redelivered")
	analyzer := New(ledger.Options{})
	addAll(analyzer, regexp.MustCompile(`"acquired":"[^"]*",`).ReplaceAll([]byte(l.String()), nil))
	if got := brief(
		analyzer.Snapshot(ledger.ExternalFacts{})); got != "lost [rejected:10]; repeated [lock_expired:10]" {
		t.Errorf("findings: got %q, want lost [rejected:10]; repeated [lock_expired:10]", got)
	}
}

func TestLinesThatAreRecoveredAgain(t *testing.T) {
	var l Log
	l.Member("pod-a").Deliver(0, 0, 9, 1).Ack(1, "accept")
	// A copy has the broker's verdict if the run was killed while another sink still lacked the line.
	for _, verdict := range []string{NoAnswer, Accepted} {
		again := strings.NewReplacer(`"id":"pod-a/1"`, `"id":"pod-a/2"`, `"actor":`, `"recovered_from":"pod-a/1","actor":`,
			Accepted, verdict).Replace(l.String())
		a := New(ledger.Options{})
		addAll(a, []byte(l.String()+again))
		if r := a.Snapshot(ledger.ExternalFacts{}); len(r.Findings) > 0 ||
			r.Topics[0].Counts != (ledger.Counts{Delivered: 10, Accepted: 10}) {
			t.Errorf("%s: got %+v, want no findings, 10 delivered and 10 accepted", verdict, r)
		}
	}
}

func TestClaimsChangeNothing(t *testing.T) {
	write := func(attacked bool) *Report {
		var l Log
		a := l.Member("pod-a")
		a.Deliver(0, 0, 9, 1).Lapse(5, "connection_closed")
		a.Deliver(6, 0, 9, 2).Expire()
		a.Deliver(30, 0, 9, 3).Ack(31, "accept")

		for i := 0; attacked && i < 20; i++ {
			for _, verdict := range []string{Unauthorized, NoAnswer} {
				at := float64(1 + i)
				a.Claim(at, 0, math.MaxInt64-1, "reject", verdict)
				a.Close(at, verdict)
				other := a
				other.Principal = "User:mallory"
				other.Claim(at, 0, 9, "accept", Refused)
				other.Close(at, Accepted)
				other.Group = fmt.Sprint("invented-", i)
				other.Claim(at, 0, 9, "reject", Accepted)
			}
		}

		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		r.Lines = 0
		return r
	}

	if calm, attacked := write(false), write(true); !reflect.DeepEqual(calm, attacked) {
		t.Errorf("report with unconfirmed claims:\n got %+v\nwant %+v", attacked, calm)
	}
}

func TestRandomLogs(t *testing.T) {
	for seed := range uint64(5) {
		l, truth := Random(seed, 40)
		var first *Report
		for order, lines := range orders(l.Lines()) {
			a := read(t, New(ledger.Options{KeepRecords: true}), lines)
			for kind, want := range truth {
				got := map[int64]bool{}
				for _, r := range a.Records(ledger.Outcome(kind), ledger.ExternalFacts{}) {
					for offset := r.First; offset <= r.Last; offset++ {
						if got[offset] {
							t.Errorf("seed %d, %s: %d is %s twice", seed, order, offset, kind)
						}
						got[offset] = true
					}
				}

				if !reflect.DeepEqual(got, want) {
					t.Errorf("seed %d, %s: %d records are %s, and not %d", seed, order, len(got), kind, len(want))
				}
			}

			r := a.Snapshot(ledger.ExternalFacts{})
			if first == nil {
				first = r
			}
			if r.Topics[0].Counts != first.Topics[0].Counts || r.Topics[0].Hold.Records != r.Topics[0].Delivered {
				t.Errorf("seed %d, %s: got %+v\nwant a hold time for each delivery, and the counts of %+v",
					seed, order, r.Topics[0], first.Topics[0])
			}
		}
	}
}

func TestLossAfterAResetWarnsOfTheEarlierAccept(t *testing.T) {
	t.Parallel()
	for _, wasAccepted := range []bool{true, false} {
		l := new(Log)
		m := l.Member("pod-a")
		if wasAccepted {
			m.Deliver(0, 0, 9, 1).Ack(1, "accept")
		}
		m.Deliver(100, 0, 9, 1).Ack(101, "reject")

		lost := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Lost)
		if len(lost) != 1 || strings.Contains(lost[0].Advice, "were accepted earlier") != wasAccepted {
			t.Errorf("accepted before: %t; got %+v", wasAccepted, lost)
		}
	}
}
