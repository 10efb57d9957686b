package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestDelayThatWouldBeCut(t *testing.T) {
	for delay, status := range map[string]int{"20m": 2, "4s": 0} {
		rules := fmt.Sprintf("{rules: [{name: slow, match: {type: release}, do: {delay: %s}}]}", delay)
		for _, config := range []string{
			fmt.Sprintf("rules: %q", clitest.ConfigFile(t, rules)),
			fmt.Sprintf("policies: [{name: own, builtin: rules, config: %s}]", rules),
		} {
			r := clitest.InProcess(t, "validate", "-c", clitest.ConfigFile(t, config))
			if r.Status != status || strings.Contains(r.Out, "no delay is longer than 4s") != (status == 2) {
				t.Errorf("%s in %s: got %+v, want the exit code %d", delay, config, r, status)
			}
		}
	}
}
