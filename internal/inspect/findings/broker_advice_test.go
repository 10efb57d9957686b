package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestAdviceIsOnlyWhatWasNotTried(t *testing.T) {
	t.Parallel()
	l := &Log{LimitSource: "assumed"}
	member := l.Member("pod-a")
	for count := 1; count <= 3; count++ {
		member.Deliver(float64(count), 0, 9, count).Ack(float64(count)+0.5, "release")
	}

	for name, c := range map[string]struct {
		outside ledger.ExternalFacts
		advises bool // --upstream
		want    string
	}{
		"no brokers": {advises: true, want: "DescribeConfigs"},
		"the settings are hidden": {outside: flow{backlog: 10, members: 1}.brokers(),
			want: "the user needs DescribeConfigs"},
		"the group is not listed": {
			outside: ledger.ExternalFacts{Brokers: &sharelag.Snapshot{At: Time(4)}},
			want:    "did not describe the group",
		},
		"the report ends in the past": {outside: ledger.ExternalFacts{NotAsked: "Too late."}, want: "may be lost"},
	} {
		reasons := read(t, New(ledger.Options{}), l.Lines()).Snapshot(c.outside).Topics[0].Reasons
		if !strings.Contains(reasons[Accounted], c.want) {
			t.Errorf("%s: got %q, want %q in it", name, reasons[Accounted], c.want)
		}
		for _, q := range []Question{Accounted, KeepsUp} {
			if strings.Contains(reasons[q], "--upstream") != c.advises {
				t.Errorf("%s: got %q, want the advice --upstream: %v", name, reasons[q], c.advises)
			}
		}
	}
}
