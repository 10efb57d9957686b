package audit

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestCausesAndRulesAreFields(t *testing.T) {
	byRule := changedPiece(20, 22, policy.Reject, policy.Release, "rules", "some words")
	byRule.Rule = `try "again"`
	kept := withheldPiece(23, 24, policy.Reject, 56, "dlq", "other words")
	kept.Cause = policy.CauseNoDeadLetter
	o := decided(four(t, 0), piece(10, 19, policy.Accept), byRule, kept)
	o.Decision.Trail = []policy.Step{{Policy: "slow", Reason: "more words"}}
	o.Decision.Rules = map[string][]string{"slow": {"a, b", "c"}}

	_, events := audit(t, o)
	got := map[string][]string{}
	for _, e := range events {
		for _, a := range e.Policy {
			got[a.Name] = append([]string{a.Cause}, a.Rules...)
		}
	}

	want := map[string][]string{
		"rules": {"", `try "again"`},
		"dlq":   {event.CauseNoDeadLetter},
		"slow":  {"", "a, b", "c"},
	}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the cause and rules of each policy are %q, want %q", got, want)
	}
}

func TestRuleOfALaterPartitionIsLogged(t *testing.T) {
	o := share(t, orders(3, batch(0, 0, policy.Reject)), orders(4, batch(0, 1, policy.Reject)))
	answered(o, row(ordersID, 3, 0), row(ordersID, 4, 0))
	byRule := changedPiece(1, 1, policy.Reject, policy.Release, "rules", "some words")
	byRule.Rule = "retry"
	decided(o, piece(0, 0, policy.Reject), byRule)
	o.Decision.Trail = []policy.Step{{Policy: "rules", Reason: "some words"}}
	o.Decision.Partitions = slices.Insert(o.Decision.Partitions, 0, policy.Decided{
		TopicID: ordersID,
		Index:   3,
		Pieces:  []policy.Piece{changedPiece(0, 0, policy.Reject, policy.Release, "plugin", "")},
	})

	_, events := audit(t, o)
	var got []string
	for _, e := range events {
		for _, action := range e.Policy {
			got = append(got, fmt.Sprintf("%d %s %v", e.Target.Partition, action.Name, action.Rules))
		}
	}
	if want := []string{"3 plugin []", "4 rules [retry]"}; !slices.Equal(got, want) {
		t.Errorf("got the actions %q, want %q", got, want)
	}
}

func TestSettledRecordInALargeRequest(t *testing.T) {
	const partitions = 40
	var parts []part
	var rows []policy.PartitionResult
	for i := range int32(partitions) {
		parts = append(parts, orders(i, batch(10, 19, policy.Accept)))
		rows = append(rows, row(ordersID, i, 0))
	}

	o := answered(share(t, parts...), rows...)
	o.Request.Held[4].Acquired[0].First = 11 // a rule has ended the delivery of the offset 10
	decided(o, withheldPiece(10, 10, policy.Accept, 0, "rules", ""), piece(11, 19, policy.Accept))

	lines, events := audit(t, o)
	if slices.ContainsFunc(events, func(e *event.Event) bool { return e.Type == event.TypeSummary }) {
		t.Errorf("got a summary, want only exact lines: %s", lines[len(lines)-1])
	}
	if !strings.Contains(strings.Join(lines, ""), event.ReasonAlreadySettled) {
		t.Errorf("want %s for the offset 10 in %s", event.ReasonAlreadySettled, lines[4])
	}
}

func TestUnansweredFetchesAreLogged(t *testing.T) {
	count := fetchCount("g", 0, true)
	count.Unanswered = true
	lines, events := logged(t, Config{Requests: true}, func(a *Auditor) { a.Counted(count) })
	if len(events) != 1 || events[0].Control == nil || events[0].Control.Kind != event.KindUnanswered {
		t.Fatalf("got %q, want one control line of the kind unanswered", lines)
	}
	c := events[0].Control
	want := event.UnansweredFetches{Group: "g", BrokerID: testConn().BrokerID, Count: 3}
	if *c.Fetches != want || !c.From.Equal(count.From) || !c.To.Equal(count.To) {
		t.Errorf("got %s, want %+v with the times of the count", lines[0], want)
	}
}
