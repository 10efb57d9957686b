package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// A timeout that leaves no time to write a dead letter is refused. Otherwise, every Reject would become a Release.
func TestTimeoutOfDeadLetters(t *testing.T) {
	for timeout, good := range map[string]bool{"100ms": false, "999ms": false, "1s": true, "0s": true} {
		file := clitest.ConfigFile(t,
			fmt.Sprintf("policies:\n  - {name: dead, builtin: dlq, timeout: %s, config: {cluster: {bootstrap: [\"k:1\"]}, "+
				"on_failure: [withhold]}}\n", timeout))
		r := clitest.InProcess(t, "validate", "-c", file)

		want := file + ":2:41: policies[0].timeout: " + timeout +
			" is too short for a decision of dlq (write 1s or more, or leave it out)\n"
		if good {
			want = ""
		}
		if strings.Contains(r.Out, "timeout") == good || !good && r.Out != want {
			t.Errorf("%s: status %d\n%s%s\nwant\n%s", timeout, r.Status, r.Out, r.Err, want)
		}
	}
}

// Dead letters can take their TLS from the upstream, but IAM needs it from somewhere.
func TestIAMWithoutTLS(t *testing.T) {
	for _, secure := range []bool{true, false} {
		for _, bootstrap := range []string{"", `bootstrap: ["k:1"], `} {
			file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [\"k:1\"], tls: {enabled: %t}}\n"+
				"policies: [{name: dlq, builtin: dlq, config: {cluster: {%ssasl: {mechanism: OAUTHBEARER, aws_region: eu-west-1}}}}]\n",
				secure, bootstrap))
			if r := clitest.InProcess(t, "validate", "-c", file); (r.Status == 0) != secure ||
				strings.Contains(r.Out, "IAM needs TLS") == secure {
				t.Errorf("TLS %t, %q: got status %d, want IAM refused only without TLS\n%s",
					secure, bootstrap, r.Status, r.Out)
			}
		}
	}
}
