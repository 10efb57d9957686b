package explain

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const pauseInForce = `Rule "database-down" has paused group "g" since `

// pausedAt10 has a group that has released offset 0, accepted 1 to 200, and is then limited until the time 200.
func pausedAt10(m *logtest.Consumer, terms string) logtest.ReportedLimit {
	m.Deliver(1, 0, 0, 1).Ack(2, "release")
	m.Deliver(1, 1, 200, 1).Ack(2, "accept")
	return m.Limited(10, 200, event.ReasonRule, terms)
}

func TestExplainBeginsWithAPause(t *testing.T) {
	for name, c := range map[string]struct {
		record, terms string
		later         func(logtest.ReportedLimit)
		first, state  string
	}{
		"not delivered yet": {"orders/0/300", logtest.PauseByRule, nil, pauseInForce,
			"ackproxy has paused the deliveries"},
		"waits for redelivery": {"orders/0/0", logtest.PauseByRule, nil, pauseInForce, "released"},
		"settled before":       {"orders/0/1", logtest.PauseByRule, nil, `orders/0/1 in group "g"`, "accepted"},
		"a rate": {"orders/0/300", logtest.RateByRule, nil, `Rule "go-slowly" has limited group "g"`,
			"has not reached this offset"},
		"a dry run": {"orders/0/300", logtest.PauseByRule + `,"dry_run":true`, nil,
			`Rule "database-down", in a dry run,`, "blocks the partition"},
		"its proxy has crashed": {"orders/0/0", logtest.PauseByRule, func(l logtest.ReportedLimit) {
			l.Crash(201)
		}, `Rule "database-down" paused`, "may still be doing so"},
		"redelivered after it": {"orders/0/0", logtest.PauseByRule, func(l logtest.ReportedLimit) {
			l.End(200)
			l.Deliver(201, 0, 0, 2).Ack(202, "accept")
		}, `Rule "database-down" paused group "g" from `, "accepted"},
	} {
		m := logtest.Sidecar("a")
		limit := pausedAt10(m, c.terms)
		if c.later != nil {
			c.later(limit)
		}

		r := clitest.RunWithStdin(m.String(), "explain", c.record, "-")
		beginsWithRecord := strings.HasPrefix(r.Out, c.record)
		if !beginsWithRecord || !strings.Contains("\n"+r.Out, "\n"+c.first) || !strings.Contains(r.Out, c.state) {
			t.Errorf("%s: want the record first, a line that begins with %q, and %q, in\n%s%s", name, c.first, c.state,
				r.Out, r.Err)
		}

		r = clitest.RunWithStdin(m.String(), "explain", c.record, "-", "-o", "json")
		if want := strings.HasPrefix(c.first, "Rule"); strings.Contains(r.Out, `"limits":[{"group":"g"`) != want {
			t.Errorf("%s: want limits in the JSON: %v; got %s", name, want, r.Out)
		}
	}
}

// The lines about a limit are in no span of the index.
func TestPauseIsFoundThroughTheIndex(t *testing.T) {
	t.Parallel()
	broker := clitest.Cluster(t)
	m := logtest.Sidecar("a")
	m.Skew = time.Since(logtest.Start).Seconds() - 200
	pausedAt10(m, logtest.PauseByRule)
	producer := &audittopic.Producer{
		Topics:  audittopic.Topics{Name: "audit", Partitions: 3},
		Options: []kgo.Opt{kgo.SeedBrokers(broker)},
		Stream:  "a/1",
		OnError: func(err error) { t.Log(err) },
	}
	defer producer.Close()

	if err := errors.Join(producer.Send(t.Context(), []byte(m.String())),
		producer.Heartbeat(t.Context(), false)); err != nil {
		t.Fatal(err)
	}

	for _, record := range []string{"orders/0/0", "orders/0/300"} {
		r := clitest.RunWithStdin("", "explain", record, "--from", "kafka://"+broker+"/audit")
		if !strings.Contains(r.Out, pauseInForce) || strings.Contains(r.Err, "no usable index") {
			t.Errorf("%s: want %q, by the index:\n%s%s", record, pauseInForce, r.Out, r.Err)
		}
	}
}
