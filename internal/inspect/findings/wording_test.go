package findings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/policy/audit/event"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestGroupThatHasMovedOffATopic(t *testing.T) {
	t.Parallel()
	for hasMoved, members := range map[bool][]sharelag.Member{
		true:  {{ID: "1", Subscribed: []string{"payments"}}},
		false: nil,
	} {
		facts := flow{backlog: 4280}.brokers()
		facts.Brokers.Groups["billing"].Members = members

		behind := ofKind(reportOn("", ledger.Options{}, facts), Behind)
		if len(behind) != 1 {
			t.Fatalf("moved %t: got %+v, want one finding", hasMoved, behind)
		}
		for _, text := range []string{"No member subscribes", "--delete-offsets"} {
			if got := fmt.Sprint(behind[0].Evidence, behind[0].Advice); strings.Contains(got, text) != hasMoved {
				t.Errorf("got %s, want %q in it: %t", got, text, hasMoved)
			}
		}
	}
}

func TestCountOfABurstNamesItsPeriod(t *testing.T) {
	t.Parallel()
	l := new(Log)
	for i := range int64(100) {
		kind := "accept"
		if i == 50 {
			kind = "reject"
		}
		l.Member("pod-a").Deliver(float64(20*i), 12*i, 12*i+11, 1).Ack(float64(20*i)+0.5, kind)
	}

	got := fmt.Sprintf("%+v", reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}).Topics)
	if !strings.Contains(got, "In one burst that began 16") || !strings.Contains(got, `ago, 12 records in topic "orders"`) {
		t.Errorf("got %s, want the time and the place of the 12 records", got)
	}
}

func TestPauseByAPolicyNamesItsCause(t *testing.T) {
	t.Parallel()
	for cause, want := range map[string]string{
		"":                                       "failed to decide",
		"dlq.orders: UNKNOWN_TOPIC_OR_PARTITION": `could not write dead letters ("dlq.orders: UNKNOWN_TOPIC_OR_PARTITION")`,
	} {
		l := thousandAccepted()
		l.Member("pod-a").Limited(100, 200, event.ReasonPolicyFailed, fmt.Sprintf(`%s,"cause":%q`, PauseForDLQ, cause))

		limits := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}).Limits
		if len(limits) != 1 || !strings.Contains(limits[0].Text, want) {
			t.Errorf("got %+v, want one limit with %q", limits, want)
		}
	}
}
