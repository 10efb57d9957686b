package tail

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestLimitsOfAGroup(t *testing.T) {
	m := logtest.Sidecar("a")
	m.Limited(1, 1, event.ReasonRule, `"rule":"r\u001b","pause":true`)
	m.Limited(2, 2, event.ReasonMemory, `"max_records":1`)
	m.Deliver(3, 0, 0, 1).Ack(4, "release", logtest.Accepted,
		`"policy":[{"name":"rules","action":"pass","reason":"rule retry delays the request"}]`)
	m.In("other").Limited(5, 5, event.ReasonRule, logtest.RateByRule)

	r := clitest.RunWithStdin(m.String(), "tail", "-", "--group", "g")
	for _, want := range []string{": paused, group g", "memory: 1 record per fetch", "policy rules/retry"} {
		if !strings.Contains(r.Out, want) || strings.Contains(r.Out, "go-slowly") || strings.Contains(r.Out, "\x1b") {
			t.Errorf("want %q, no other group and no escape code in %q, %s", want, r.Out, r.Err)
		}
	}
}
