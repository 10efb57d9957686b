package validate

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// One broker of each list is enough, as it is for a client.
func TestDial(t *testing.T) {
	up, stopped := testkit.Broker(t).ListenAddrs()[0], testkit.Broker(t)
	down := stopped.ListenAddrs()[0]
	stopped.Close()
	for list, status := range map[string]int{up: 0, down + "," + up: 0, "SSL://" + up: 0, down: 1, "no-port": 1} {
		r := clitest.InProcess(t, "validate", "--dial", up, "--dial", list)
		if r.Status != status || strings.Contains(r.Out, list+": not reachable") != (status == 1) {
			t.Errorf("%s: got %+v, want status %d, and the list named only on failure", list, r, status)
		}
	}
}
