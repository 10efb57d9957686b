package report

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestConfigurationNamesTheProxy(t *testing.T) {
	t.Parallel()
	admin := testkit.UnusedAddress(t)
	config := clitest.ConfigFile(t, "upstream: {bootstrap: ['"+clitest.Cluster(t)+"']}\nadmin: {listen: '"+admin+"'}")
	if out, _ := clitest.Command(t, "report", "-c", config).CombinedOutput(); !strings.Contains(string(out), admin) {
		t.Errorf("got %s, want the command to ask the proxy at %s", out, admin)
	}
}
