package kafkaclient

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

func TestOnlyBackgroundClientsHaveGrowingTimeouts(t *testing.T) {
	t.Parallel()
	command := Cluster{Bootstrap: []string{testkit.UnusedAddress(t)}}
	for wantFixed, cluster := range map[bool]Cluster{true: command, false: WithBackoff(command, new(backoff.Urgency))} {
		options, err := cluster.Options("test")
		if err != nil {
			t.Fatal(err)
		}
		client, err := kgo.NewClient(options...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		if isFixed := reconnectLimiterOf(client) == nil; isFixed != wantFixed {
			t.Errorf("the timeout ignores slow brokers: %v, want %v", isFixed, wantFixed)
		}
	}
}
