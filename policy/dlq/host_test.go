package dlq

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

func TestPolicyWarnsIfItCannotInfer(t *testing.T) {
	t.Parallel()
	for _, isAttached := range []bool{false, true} {
		messages := make(chan string, 100)
		p, err := New(t.Context(), "dlq", nil, Deps{
			Upstream: &Upstream{Bootstrap: testkit.Broker(t).ListenAddrs()},
			StateDir: t.TempDir(),
			Notify:   func(message string) { messages <- message },
		})
		if err != nil {
			t.Fatal(err)
		}
		if isAttached {
			p.Attach(policy.Host{DeadLettered: func(policy.DeadLetterReport) {}})
		}
		_, _ = p.Decide(t.Context(), &policy.Request{})
		p.Close()
		close(messages)

		hasWarned := false
		for message := range messages {
			hasWarned = hasWarned || strings.Contains(message, "reports no deliveries")
		}
		if hasWarned == isAttached {
			t.Errorf("attached=%v: got a warning=%v, want one only without a host", isAttached, hasWarned)
		}
	}
}

func TestEarlyReportsReachTheHost(t *testing.T) {
	var queue wiring.ReportQueue
	var groups []string
	queue.Add(policy.DeadLetterReport{Group: "early"})
	queue.Attach(func(report policy.DeadLetterReport) { groups = append(groups, report.Group) })
	queue.Add(policy.DeadLetterReport{Group: "late"})

	if got := strings.Join(groups, " "); got != "early late" {
		t.Errorf("got the reports %q, want early and late", got)
	}
}
