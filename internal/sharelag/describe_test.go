package sharelag

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The asker gives up at its third question. A broker works off all that it has been asked.
func TestManyGroupsAreAskedForInTurn(t *testing.T) {
	t.Parallel()
	cluster := testkit.Broker(t, kfake.NumBrokers(1))
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	var mu sync.Mutex
	var sizes []int
	cluster.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		mu.Lock()
		defer mu.Unlock()
		sizes = append(sizes, len(r.(*kmsg.DescribeShareGroupOffsetsRequest).Groups))
		if len(sizes) < 3 {
			return r.ResponseKind(), nil, true
		}
		giveUp()
		return nil, nil, true
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var groups []string
	for i := range 300 {
		groups = append(groups, fmt.Sprint("group-", i))
	}

	result := describeOffsets(ctx, client, groups)
	mu.Lock()
	defer mu.Unlock()
	if fmt.Sprint(sizes) != "[32 32 32]" {
		t.Errorf("the broker was asked for %v groups, want three questions of 32", sizes)
	}
	if want := len(groups) - 64; len(result.failures) != want || !errors.Is(result.err(), context.Canceled) {
		t.Errorf("%d groups have failed with %v, want %d as cancelled", len(result.failures), result.err(), want)
	}
}
