package report

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestScheduledDeadLettersCountApart(t *testing.T) {
	c := clitest.NewRetryCluster(t)
	want := func(flags string, texts ...string) string {
		t.Helper()
		r := clitest.RunWithStdin(healthy().String(), strings.Fields("report - "+flags)...)
		out := strings.Join(strings.Fields(r.Out), " ")
		for _, text := range texts {
			if r.Status != 0 || !strings.Contains(out, text) {
				t.Errorf("%s: got %+v, want exit code 0 and %q", flags, r, text)
			}
		}
		return out
	}
	upstream := "--upstream " + c.Address
	if out := want(upstream, "No dead letter is open"); strings.Contains(out, "scheduled") {
		t.Errorf("got %q, want no word about retries", out)
	}

	c.FailRounds(100, 2, &letter.Retry{Due: time.Now().Add(3 * time.Hour)})
	want(upstream+" --topic orders", "No dead letter is open",
		`1 dead letter of group "billing" is scheduled for a retry. The next is due in `)
	want(upstream+" -o json", `"topic":"orders","open":0,"unconfirmed":0,"scheduled":1,"next_due":"2`, "state=scheduled")

	c.Fail(101, letter.Retry{Due: time.Now().Add(-20 * time.Minute)})
	want(upstream, `1 dead letter of group "billing" is open`, "is scheduled for a retry")

	c.HideScheduledTopic()
	out := want("-c "+c.Config(), `were not counted: the user may not read topic "`+clitest.ScheduledTopic)
	if strings.Contains(out, "No dead letter is open") {
		t.Errorf("got %q, want no all-clear", out)
	}
}
