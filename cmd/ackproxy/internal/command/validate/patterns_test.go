package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestRegularExpressionsAreNamedAndStillStart(t *testing.T) {
	for _, policy := range []string{
		"rules, config: {rules: [{name: a, match: {type: fetch, group: %q}, do: {pause: true}}]}",
		"rules, config: {rules: [{name: a, match: {type: release, topic: %q}, do: {change: reject}}]}",
		"rules, config: {rules: [{name: a, match: {type: release, header: {h: %q}}, do: {change: reject}}]}",
		"dlq, config: {rules: [{match: {topic: %q}, topic: dlq.a}]}",
		"endpoints, config: {rules: [{match: {client_id: %q}, advertise: kafka.example.com}]}",
	} {
		for name, want := range map[string]bool{"orders-.*": true, "pay.*": false} {
			text := "policies: [{name: p, builtin: " + fmt.Sprintf(policy, name) + "}]"
			r := clitest.InProcess(t, "validate", "-c", clitest.ConfigFile(t, text))
			if r.Status != 0 || strings.Contains(r.Err, "looks like a regular expression") != want {
				t.Errorf("%s: got %+v, want status 0, and a warning: %v", text, r, want)
			}
		}
	}
}
