package explain

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The report can list a record as lost at a lower limit than the assumed one, so explain must not contradict it.
func TestOnlyACertainRedeliveryIsPromised(t *testing.T) {
	for name, c := range map[string]struct {
		deliveries  int
		limitSource string
		isPromised  bool
	}{
		"the limit is assumed":    {deliveries: 3, limitSource: "assumed"},
		"no limit is below two":   {deliveries: 1, limitSource: "assumed", isPromised: true},
		"a broker told the limit": {deliveries: 3, limitSource: "broker", isPromised: true},
	} {
		t.Run(name, func(t *testing.T) {
			pod := logtest.Sidecar("a")
			pod.Limit, pod.LimitSource = 5, c.limitSource
			releases(pod, c.deliveries)
			log := strings.Join(pod.Written(), "")

			out := clitest.RunWithStdin(log, "explain", "orders/0/0").Out
			first, _, _ := strings.Cut(out, "\n")
			promises := strings.Contains(out, "will be delivered")
			hedges := strings.Contains(first, "waiting for redelivery or archived, depending on the delivery limit")
			pointsToReport := strings.Contains(out, "ackproxy report --records lost")
			if promises != c.isPromised || hedges == c.isPromised || pointsToReport == c.isPromised {
				t.Errorf("want a promise: %v, and otherwise a hedge and the report; got\n%s", c.isPromised, out)
			}

			if out := clitest.RunWithStdin(log, "explain", "orders/0/0", "-o", "json").Out; !strings.Contains(out,
				`"state":"released"`) {
				t.Errorf("got %s, want the state released", out)
			}
		})
	}
}
