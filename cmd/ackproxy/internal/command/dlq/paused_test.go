package dlq

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestPreviewKnowsOfAPauseByTheLocalProxy(t *testing.T) {
	for paused, want := range map[string]bool{"bill*": true, "mail": false} {
		broker := withLetters(t, 3)
		file := clitest.ConfigFile(t, fmt.Sprintf(`state: {dir: %q}
policies:
  - {name: stop, builtin: rules, config: {rules: [{name: stop, match: {group: %q, type: fetch}, do: {pause: true}}]}}
  - {name: dlq, builtin: dlq, config: {cluster: {bootstrap: [%q]}}}`, t.TempDir(), paused, broker))
		p := clitest.Start(t, "--upstream", broker, "-c", file)

		for _, args := range [][]string{nil, {"-c", file}} {
			got := runBesideProxy(t, p.Admin, nil, append([]string{"redrive", "--topic", "dlq.orders", "--dry-run"}, args...)...)
			if strings.Contains(got, `group "billing" is paused,`) != want || !strings.Contains(got, "exit code 0") {
				t.Errorf("a pause of %s, with the flags %q: got\n%s", paused, args, got)
			}
		}
	}
}
