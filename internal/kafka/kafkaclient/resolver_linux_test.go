package kafkaclient

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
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
			t.Errorf("address remembered for %s: got %v, want usable: %v", id, err, usable)
		}
	}
}

// The library dials a broker from an old answer to Metadata.
func TestAdvertisedAddressOfAnotherCluster(t *testing.T) {
	t.Parallel()
	ours := testkit.Broker(t, kfake.ClusterID("production"), kfake.NumBrokers(2)).ListenAddrs()
	other := testkit.Broker(t, kfake.ClusterID("staging")).ListenAddrs()[0]
	for _, c := range []struct {
		before, address string
		usable          bool
	}{{"production", ours[1], true}, {"production", other, false}, {"replaced", ours[1], true}} {
		r := newResolver(nil, ours[:1], nil, transport{}, &diagnoser{connect: transport{}.dialTCP, probed: map[string]diagnosis{}})
		r.latest.Store(&brokerList{cluster: failover.Cluster{ID: c.before, Brokers: []string{c.address}}})
		conn, err := r.resolveAndDial(t.Context(), "tcp", c.address)
		if err == nil {
			conn.Close()
		}
		if (err == nil) != c.usable {
			t.Errorf("%+v: got the error %v, want usable: %v", c, err, c.usable)
		}
	}
}
