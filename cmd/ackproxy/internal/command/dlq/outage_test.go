package dlq

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/kafka/brokerwait"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// The test is not parallel, because it changes the limits of all commands.
func TestRedriveEndsIfTheBrokerDies(t *testing.T) {
	testenv.BeforeRelease(t, "half a minute for two outages")
	cli.BrokerWaitLimits = brokerwait.Limits{Warn: time.Second, GiveUp: 3 * time.Second}
	defer func() { cli.BrokerWaitLimits = brokerwait.DefaultLimits }()

	const want = "run the command again to continue"
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.EndTxn} {
		broker := brokerWithLetters(t, 3)
		at := broker.ListenAddrs()[0]
		broker.ControlKey(int16(key), func(kmsg.Request) (kmsg.Response, error, bool) {
			broker.KeepControl()
			go broker.Close()
			return nil, kerr.BrokerNotAvailable, true
		})

		r := clitest.InProcess(t, "dlq", "redrive", "--bootstrap", at, "--topic", "dlq.orders")
		for _, text := range []string{"; still waiting", "gave up waiting after 3s without progress", want} {
			if r.Status != cli.StatusNo || !strings.Contains(r.Err, text) {
				t.Errorf("death at %s: got status %d and\n%s\nwant 1 and %q", key.Name(), r.Status, r.Err, text)
			}
		}
	}
}
