package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestBreakerPassesAPartOfARange(t *testing.T) {
	t.Parallel()
	const passes = `"policy":[{"name":"dlq","action":"pass","cause":"breaker_open"}]`
	for _, withLetter := range []int64{1000, 1009} {
		l := thousandAccepted()
		l.Member("pod-a").Deliver(110, 1000, 1009, 1).
			Ack(111, "reject", Accepted, passes, Letters(withLetter, withLetter, ""))
		if got := causes(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})); !strings.Contains(got,
			"breaker_open") {
			t.Errorf("only %d has a letter: got %q, want the cause breaker_open", withLetter, got)
		}
	}
}

func TestBreakerConcernsOnlyRejectsWithoutLetters(t *testing.T) {
	t.Parallel()
	const passes = `"policy":[{"name":"dlq","action":"pass","cause":"breaker_open"}]`
	l := thousandAccepted()
	l.Member("pod-a").Deliver(110, 1000, 1009, 1).Ack(111, "accept", Accepted, passes)
	kept := l.Member("pod-a").Deliver(112, 1010, 1010, 1)
	kept.Ack(113, "reject", Accepted, passes, kept.Letters())
	if got := causes(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})); got != "" {
		t.Errorf("got %q, want no finding for a topic with only Accepts, and Rejects that have dead letters", got)
	}
}

// pod-a rejects ten records a second for 30 s, and none of them gets a dead letter.
func TestBreakerIsNoFaultOfTheTopic(t *testing.T) {
	t.Parallel()
	const olderReason = `"reason":"released, not rejected: the group's breaker is open: it rejects too much"`
	for name, c := range map[string]struct {
		action, facts string
		want          ledger.Cause
		text          string
	}{
		"the topic fails":     {"change", `"cause":"no_dead_letter"`, CauseDeadLetterTopic, "at least 300 deliveries"},
		"the breaker is open": {"change", `"cause":"breaker_open"`, CauseBreakerOpen, "at least 300 deliveries"},
		"an older release":    {"change", olderReason, CauseBreakerOpen, "at least 300 deliveries"},
		"Rejects pass":        {"pass", `"cause":"breaker_open"`, CauseBreakerOpen, "circuit breaker was open"},
	} {
		l := thousandAccepted()
		for i := range int64(30) {
			first, at := 1000+10*i, float64(110+i)
			d := l.Member("pod-a").Deliver(at, first, first+9, 1)
			if c.action == "pass" {
				d.Ack(at+0.1, "reject", Accepted, `"policy":[{"name":"dlq","action":"pass",`+c.facts+`}]`)
				continue
			}
			ranges := fmt.Sprintf(`"ranges":[{"first":%d,"last":%d,"from":"reject","to":"release"}]`, first, first+9)
			d.Ack(at+0.1, "release", Accepted, `"policy":[{"name":"dlq","action":"change",`+ranges+`,`+c.facts+`}]`)
		}

		r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})
		got, all := causes(r), fmt.Sprint(r)
		blamesBoth := strings.Contains(got, string(CauseBreakerOpen)) &&
			strings.Contains(got, string(CauseDeadLetterTopic))
		if !strings.Contains(got, string(c.want)) || blamesBoth || !strings.Contains(all, c.text) ||
			strings.Contains(all, "use ackproxy's dlq policy") {
			t.Errorf("%s: got %q, want only the cause %s, with %q and no advice to add dlq, in\n%+v",
				name, got, c.want, c.text, r.Findings)
		}
	}
}

// One range of a request has five records in their first delivery, and five in their second.
func TestBreakerCountsEachRecordOnce(t *testing.T) {
	t.Parallel()
	released := func(first, last int64) string {
		return fmt.Sprintf(`"policy":[{"name":"dlq","action":"change","cause":"breaker_open","ranges":[{"first":%d,"last":%d,"from":"reject","to":"release"}]}]`,
			first, last)
	}

	l := thousandAccepted()
	m := l.Member("pod-a")
	m.Deliver(110, 1005, 1009, 1).Ack(111, "release", Accepted, released(1005, 1009))
	m.Deliver(112, 1000, 1009, 1).Ack(113, "release", Accepted, released(1000, 1009))
	again := `"delivery":[{"first":1005,"last":1009,"count":2,"acquired":` + l.Stamp(112) +
		`},{"first":1000,"last":1004,`

	text := strings.Replace(l.String(), `"delivery":[{"first":1000,"last":1009,`, again, 1)
	for _, f := range ofKind(reportOn(text, ledger.Options{}, ledger.ExternalFacts{}), Failing) {
		if f.Causes[CauseBreakerOpen] == 10 {
			return
		}
		t.Errorf("got %v, want the breaker with 10 records", f.Causes)
	}
	t.Error("want a finding of the breaker with 10 records")
}
