package explain

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestPodsThatShareAClientID(t *testing.T) {
	for second, want := range map[string]string{
		"pod-a": `Delivered twice, to client "worker".`,
		"pod-b": `Delivered twice, to 2 different members of client "worker".`,
	} {
		log := new(logtest.Log)
		log.Member("pod-a").Deliver(0, 0, 0, 1).Ack(1, "release")
		log.Member(second).Deliver(2, 0, 0, 2).Ack(3, "accept")
		if got := clitest.RunWithStdin(log.String(), "explain", "orders/0/0").Out; !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q in it", got, want)
		}
	}
}
