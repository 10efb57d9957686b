package kafkaclient

import (
	"testing"
	"time"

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

		ctx, cancel := WithAttemptTimeout(t.Context(), client, time.Minute)
		defer cancel()
		if _, isFixed := ctx.Deadline(); isFixed != wantFixed {
			t.Errorf("the deadline is fixed: %v, want %v", isFixed, wantFixed)
		}
	}
}
