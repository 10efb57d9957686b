package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/clitest"
)

// A timeout that leaves no time to write a dead letter is refused. Otherwise, every Reject would become a Release.
func TestTimeoutOfDeadLetters(t *testing.T) {
	for timeout, good := range map[string]bool{"100ms": false, "999ms": false, "1s": true, "0s": true} {
		file := clitest.ConfigFile(t, fmt.Sprintf("policies:\n  - {name: dead, builtin: dlq, timeout: %s, config: {cluster: {bootstrap: [\"k:1\"]}, "+
			"on_failure: [withhold]}}\n", timeout))
		r := clitest.InProcess(t, "validate", "-c", file)
		want := file + ":2:41: policies[0].timeout: " + timeout + " is too short for a decision of dlq (write 1s or more, or leave it out)\n"
		if good {
			want = ""
		}
		if strings.Contains(r.Out, "timeout") == good || !good && r.Out != want {
			t.Errorf("%s: status %d\n%s%s\nwant\n%s", timeout, r.Status, r.Out, r.Err, want)
		}
	}
}
