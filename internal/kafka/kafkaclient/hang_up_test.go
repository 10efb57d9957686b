package kafkaclient

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestNewClientPassesBrokerThatHangsUp(t *testing.T) {
	t.Parallel()
	brokers := testkit.Broker(t, kfake.NumBrokers(2)).ListenAddrs()
	for _, way := range testkit.HangUps {
		t.Run(string(way), func(t *testing.T) {
			t.Parallel()
			bootstrap, kill := testkit.Balancer(t, brokers[0], nil, way)
			ask := func(when string, bootstrap ...string) {
				if _, err := Metadata(t.Context(), clientOf(t, bootstrap...).SeedBrokers()[0]); err != nil {
					t.Fatalf("Metadata failed (%s): %v", when, err)
				}
			}
			ask("while the broker lives", bootstrap)
			kill()
			ask("with only the dead broker", bootstrap)
			ask("with a second bootstrap broker", bootstrap, brokers[1])
		})
	}
}

func TestOnlyAddressIsBalancerWithDeadBrokers(t *testing.T) {
	t.Parallel()
	for _, way := range []testkit.HangUp{testkit.AtOnce, testkit.WithReset, testkit.AfterRequest} {
		t.Run(string(way), func(t *testing.T) {
			t.Parallel()
			bootstrap := testkit.BalancerWithDeadBrokers(t, testkit.Broker(t).ListenAddrs()[0], nil, way)
			if _, err := Metadata(t.Context(), clientOf(t, bootstrap).SeedBrokers()[0]); err != nil {
				t.Errorf("want the answer of the broker that lives, got %v", err)
			}
		})
	}
}
