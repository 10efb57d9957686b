package kafkaclient

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/failover"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// askOnce makes a new client, and gives it one attempt.
func askOnce(t *testing.T, bootstrap ...string) error {
	_, err := Metadata(t.Context(), clientOf(t, bootstrap...).SeedBrokers()[0])
	return err
}

func TestOneAddressIsEnough(t *testing.T) {
	t.Parallel()
	silent, frozen := testkit.DeadAddresses(t)
	broker := testkit.Broker(t).ListenAddrs()[0]
	for range 6 {
		if err := askOnce(t, silent, frozen, testkit.UnusedAddress(t), broker); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNewClientOutlivesBootstrapBroker(t *testing.T) {
	t.Parallel()
	var network testkit.Network
	bootstrap := testkit.Broker(t, kfake.NumBrokers(3), kfake.ListenFn(network.Listen)).ListenAddrs()[0]
	if err := askOnce(t, bootstrap); err != nil {
		t.Fatal(err)
	}
	network.Silence(t, bootstrap)
	if err := askOnce(t, bootstrap); err != nil {
		t.Error(err)
	}
}

func TestRememberedAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	bootstrap := testkit.UnusedAddress(t)
	brokers := testkit.Broker(t, kfake.ClusterID("staging")).ListenAddrs()
	for id, usable := range map[string]bool{"staging": true, "production": false} {
		failover.Remember([]string{bootstrap}, failover.Cluster{ID: id, Brokers: brokers})
		if err := askOnce(t, bootstrap); (err == nil) != usable {
			t.Errorf("remembered for %s: %v", id, err)
		}
	}
}
