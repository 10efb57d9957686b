package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Single jobs take 0.7 s. At the time 100, a redrive returns 127 records, which go from member to member.
func TestBacklogIsNoPoison(t *testing.T) {
	t.Parallel()
	const job, records = 0.7, 127
	for _, fetchesAhead := range []bool{false, true} {
		l, w := &Log{Version: "0.9.0", Lock: 30}, newTraffic(1)
		member := func(i int) Consumer { return l.Member(fmt.Sprint("pod-", i%3)) }
		for i := range 99 {
			w.deliver(member(i), float64(i), 1).Ack(float64(i)+job, "accept")
		}

		first := w.next
		w.next += records
		for i := range 5 {
			at := 100 + 30.5*float64(i)
			batches := []*Delivery{member(i).Deliver(at, first, first+records-1, i+1)}
			if fetchesAhead {
				batches = append(batches, w.deliver(member(i), at+1, 1))
			}
			for n, d := range batches {
				d.Expire()
				d.Ack(at+float64(records+n)*job, "accept", Refused)
			}
		}

		for until := 165.0; until < 310; until += 10 {
			if rules, r := rulesOf(l, until); !strings.Contains(rules, "fit_lock") ||
				strings.Contains(rules, "pause") || len(ofKind(r, Poison)) > 0 {
				t.Errorf("fetches ahead: %v, at %v: got %s with the rules %q, want fit_lock, and neither poison nor a pause",
					fetchesAhead, until, brief(r), rules)
			}
		}
	}
}

func TestBlockedStaysWhileThePeerWorks(t *testing.T) {
	t.Parallel()
	for until := 100.5; until < 108; until++ {
		l, own, other := &Log{Version: "0.9.0"}, newTraffic(1), newTraffic(2)
		own.work(l.Member("pod-a"), 0, 50, 2, 5, 0)
		hanging := own.deliver(l.Member("pod-a"), 51, 1)
		hanging.Renew(until)
		peer := l.Member("pod-b")
		peer.Partition = 1

		for at := 0.0; at < until; at += 4 {
			if d := other.deliver(peer, at, 5); at+3 < until {
				d.Ack(at+3, "accept")
			}
		}

		p := sharelag.Partition{
			Group:   "billing",
			Topic:   "orders",
			TopicID: TopicID("orders"),
			Start:   hanging.First,
			Lag:     new(int64(100)),
		}

		brokers := &sharelag.Snapshot{
			At:     Time(until),
			Groups: map[string]*sharelag.Group{"billing": {Partitions: []sharelag.Partition{p}}},
		}

		r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{Brokers: brokers})
		if found := ofKind(r, Blocked); len(found) != 1 || found[0].Remedy == nil {
			t.Errorf("at %v: got %+v, want blocked with a remedy", until, found)
		}
	}
}

func TestPartialFailureNamesARateLimit(t *testing.T) {
	t.Parallel()
	for failing, want := range map[float64]bool{0.5: true, 0.95: true, 1: false} {
		l, w := &Log{Version: "0.9.0"}, newTraffic(1)
		w.work(l.Member("pod-a"), 0, 100, 1, 10, 0)
		w.work(l.Member("pod-a"), 100, 200, 1, 10, failing)
		_, r := rulesOf(l, 200)
		if found := ofKind(r, Failing); len(found) != 1 ||
			strings.Contains(found[0].Advice, "rate_per_member") != want {
			t.Errorf("a share of %v fails: got %+v, want one finding that names rate_per_member: %v",
				failing, found, want)
		}
	}
}

// In each case, the last failure is at the second 160, and the report is 80 s later.
func TestFailingEndsOnAQueueThatRunsDryAfterSomeAccepts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		failingShare float64
		then         string // the acknowledgement of the next 30 records; "" if there are none
		isOngoing    bool
	}{
		"Accepts":                      {1, "accept", false},
		"Accepts after some failures":  {0.3, "accept", false},
		"nothing":                      {1, "", true},
		"Releases in place of Rejects": {1, "release", true},
	} {
		l := thousandAccepted()
		m := l.Member("pod-a")
		w := newTraffic(1)
		w.next = 1000
		for at := 100.0; at < 160; at++ {
			w.deliver(m, at, 10).AckEach(at+0.1, func(offset int64) string {
				if float64(offset%10) < 10*c.failingShare {
					return "reject"
				}
				return "accept"
			})
		}
		if c.then != "" {
			w.deliver(m, 166, 30).Ack(166.1, c.then)
		}
		m.Control(240, `"kind":"digest"`)

		found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Failing)
		if len(found) != 1 || found[0].Ongoing != c.isOngoing {
			t.Errorf("%s: got %+v, want one finding, ongoing: %v", name, found, c.isOngoing)
		}
	}
}
