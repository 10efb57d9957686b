package live

import (
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestPageBeginsWithAPauseAndNamesRules(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 0, 1).Ack(2, "reject", logtest.Accepted,
		`"policy":[{"name":"rules","action":"pass","reason":"rule retry delays the request"}]`)
	p.Limited(3, 100, event.ReasonPolicyDown, logtest.PauseForDLQ)

	notes := attention(t, feedOf(t, p.Lines()...), Config{}, after(100))
	if want := []string{"deliveries_limited", "lost", "limited", "rule_acted"}; !slices.Equal(kindsOf(notes), want) {
		t.Fatalf("notes: got %+v, want the kinds %q", notes, want)
	}
	if !strings.HasPrefix(notes[0].Text, `Policy "dlq" is down`) ||
		!strings.HasPrefix(notes[3].Text, `Rule "retry" delayed`) {
		t.Errorf("want the policy first and the rule last, got %+v", notes)
	}
}

func TestPageDoesNotEndALimitThatIsNoLongerReported(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 0, 1).Ack(2, "accept")
	p.Limited(3, 100, event.ReasonRule, logtest.PauseByRule)
	p.Control(300, `"kind":"digest"`)
	notes := attention(t, feedOf(t, p.Lines()...), Config{}, after(300))
	if !slices.ContainsFunc(notes, func(n Note) bool { return n.Kind == "limited" && n.EndUnknown }) {
		t.Errorf("want a finding limited whose end is unknown, got %+v", notes)
	}
}

// The page shows a note without an end among the limits in force.
func TestOmittedLimitsThatAreOverAreNotInForce(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(1, 0, 0, 1).Ack(2, "accept")
	for at := 10.0; at < 80; at += 10 {
		p.Limited(at, at+5, event.ReasonRule, logtest.PauseByRule).End(at + 5)
	}
	notes := attention(t, feedOf(t, p.Lines()...), Config{}, after(100))
	notes = slices.DeleteFunc(notes, func(n Note) bool { return n.Kind != "deliveries_limited" })
	if len(notes) != 6 || slices.ContainsFunc(notes, func(n Note) bool { return n.Until == 0 }) {
		t.Errorf("want five limits and a count of the others, each with an end, got %+v", notes)
	}
}
