package testkit

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

// Broker starts the embedded broker, and closes it when the test ends. See NewBroker for its defaults.
func Broker(t testing.TB, options ...kfake.Opt) *kfake.Cluster {
	t.Helper()
	cluster, err := NewBroker(options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	return cluster
}

// NewBroker starts the embedded broker. Unless the options say otherwise, it has one node, and a new consumer group
// waits for no further consumers. The caller must close it.
func NewBroker(options ...kfake.Opt) (*kfake.Cluster, error) {
	defaults := []kfake.Opt{
		kfake.NumBrokers(1),
		kfake.BrokerConfigs(map[string]string{"group.initial.rebalance.delay.ms": "0"}),
	}
	return kfake.NewCluster(append(defaults, options...)...)
}
