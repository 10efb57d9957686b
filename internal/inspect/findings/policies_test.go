package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	rulesfile "github.com/ackproxy/ackproxy/internal/rules"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func blockedBesideAPeer(l *Log, group string) []Finding {
	m, peer := l.Member("pod-a"), l.Member("pod-b")
	m.Group, peer.Group = group, group
	m.Deliver(1, 10, 10, 1).Renew(200)
	peer.Deliver(2, 11, 2009, 1).Ack(3, "accept")
	peer.Requests(130, 190, 100, EmptyFetches)
	return ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Blocked)
}

func TestNameOfABlockedGroupBecomesNoPattern(t *testing.T) {
	if found := blockedBesideAPeer(new(Log), "bill*"); len(found) != 1 || found[0].Rule != "" {
		t.Errorf("got %+v, want one finding without a rule", found)
	}
}

func TestRuleForABlockedPartition(t *testing.T) {
	for start, want := range map[string]string{
		`"kind":"start"`:               "do not show whether",
		`"kind":"start","policies":[]`: "so the record would get no dead letter",
		`"kind":"start","policies":[{"name":"letters","builtin":"dlq","dead_letters":true}]`: "would then write the " +
			"record to a dead-letter topic",
	} {
		var l Log
		l.Control("pod-a", 0, start)
		found := blockedBesideAPeer(&l, `a"}, #\`)
		if len(found) != 1 || !strings.Contains(found[0].Advice, want) ||
			!strings.Contains(found[0].Advice, "does not stop the consumer's work") {
			t.Fatalf("%s: got %+v, want one finding that advises %q and warns of work under way", start, found, want)
		}

		read, mistakes := rulesfile.Parse([]byte("rules:\n- " + found[0].Rule))
		if mistakes.Err() != nil || !read[0].DryRun ||
			read[0].Match.String() != `group a"}, #\, topic orders, partition 0, offsets 10, type renew` {
			t.Errorf("suggested rule: got %s (error %v), want a valid dry run that matches Renews of orders/0/10 in the group",
				found[0].Rule, mistakes.Err())
		}
	}
}

func TestMemberIsNotBlamedForAnInjectedHold(t *testing.T) {
	t.Parallel()
	var l Log
	m := l.Member("pod-a")
	m.Deliver(1, 0, 0, 1).AnsweredAfter(12).
		Ack(2, "accept", Refused, `"policy":[{"action":"delay","forward_ms":11000}]`)
	l.Member("pod-b").Deliver(12, 0, 0, 2).Ack(15, "accept")
	found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Repeated)
	if len(found) != 1 || found[0].Causes[ledger.CausePolicy] != 1 {
		t.Errorf("repeated findings: got %+v, want one with 1 record caused by a policy", found)
	}
}
