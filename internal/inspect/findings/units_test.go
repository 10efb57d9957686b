package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// One request can acknowledge many records, so a count of "acknowledgements" could be either.
func TestCountsOfAcknowledgementsHaveTheirUnit(t *testing.T) {
	t.Parallel()
	changed := ledger.PolicyCount{
		PolicyAction: ledger.PolicyAction{Rule: "retry", Action: "change", From: "reject", To: "release"},
		Records:      67,
	}
	topic := Topic{Topic: "refunds", Policies: []ledger.PolicyCount{changed}}
	const ofRecords = `Rule "retry" changed Reject to Release for 67 records in topic "refunds".`
	if got := strings.Join(topic.RuleNotes(), " "); got != ofRecords {
		t.Errorf("got %q, want %q", got, ofRecords)
	}

	refusals := new(ledger.Refusals)
	refusals.Count = 3
	if got, want := describeRefusals(refusals), "3 acknowledgement requests"; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}

func TestShortResultKeepsItsHedge(t *testing.T) {
	t.Parallel()
	for want, ongoing := range map[string][]Kind{
		"Possible duplicates": {Repeated},
		"Problem":             {Repeated, Failing},
		"Problem (ended)":     nil,
	} {
		if got := ResultLabel(Succeeds, Found, ongoing); got != want {
			t.Errorf("with the ongoing findings %v: got %q, want %q", ongoing, got, want)
		}
	}
	if got := ResultLabel(Accounted, Found, nil); got != "Problem" {
		t.Errorf("for a loss that has ended: got %q, want Problem", got)
	}
}
