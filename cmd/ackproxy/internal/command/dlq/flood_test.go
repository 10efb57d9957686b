package dlq

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
)

func TestDryRunPrintsARuleAgainstTheFlood(t *testing.T) {
	r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", withLetters(t, 5), "--topic", "dlq.orders", "--dry-run")
	command := regexp.MustCompile(`rules add '(.*)' --force\n`).FindStringSubmatch(r.Err)
	if command == nil || !strings.HasPrefix(r.Err, "warning: ") || !strings.Contains(r.Err, "max_records") {
		t.Fatalf("want a warning with a command, and max_records:\n%s", r.Err)
	}
	rule, err := ruleedit.ParseEntry(command[1])
	if err != nil || !rule.Do.FitLock || rule.Until == nil || rule.Expired() ||
		fmt.Sprint(rule.Match.Group) != "[billing]" {
		t.Errorf("got %s (%v), want fit_lock for billing, with an end in the future", command[1], err)
	}
}

func TestRateNeedsNoRule(t *testing.T) {
	r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", withLetters(t, 5), "--topic", "dlq.orders", "--rate", "100")
	if r.Status != 0 || r.Err != "" {
		t.Errorf("got %+v, want no advice", r)
	}
}
