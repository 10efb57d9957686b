package app

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestLoginProbe(t *testing.T) {
	t.Parallel()
	probe := func(addresses ...string) *saslProbe {
		return &saslProbe{upstream: &kafkaclient.Upstream{Bootstrap: addresses}}
	}
	if probe(testkit.Broker(t).ListenAddrs()...).queryBroker() || probe(testkit.UnusedAddress(t)).queryBroker() {
		t.Error("a broker without SASL, or none at all, requires a login")
	}
	secured := testkit.Broker(t, kfake.EnableSASL(), kfake.Superuser("PLAIN", "alice", "secret"))
	testkit.Eventually(t, "the answer", probe(secured.ListenAddrs()...).isSASLRequired)
}
