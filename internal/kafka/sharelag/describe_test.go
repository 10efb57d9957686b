package sharelag

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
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

	result := describeShareGroupOffsets(ctx, client, groups)
	mu.Lock()
	defer mu.Unlock()

	if fmt.Sprint(sizes) != "[32 32 32]" {
		t.Errorf("the broker was asked for %v groups, want three questions of 32", sizes)
	}
	if want := len(groups) - 64; len(result.failures) != want || !errors.Is(result.summaryError(), context.Canceled) {
		t.Errorf("%d groups have failed with %v, want %d as cancelled",
			len(result.failures), result.summaryError(), want)
	}
}

func TestCoordinatorWithoutAnswersFailsOnlyItsGroups(t *testing.T) {
	t.Parallel()
	for refusal, wantQuestions := range map[*kerr.Error]int{
		kerr.CoordinatorLoadInProgress: 1,
		kerr.GroupAuthorizationFailed:  3,
	} {
		cluster := testkit.Broker(t, kfake.NumBrokers(2))
		byNode := map[int32][]string{}
		for i := 0; len(byNode[0]) < 96 || len(byNode[1]) < 96; i++ {
			group := fmt.Sprint("group-", i)
			node := cluster.CoordinatorFor(group)
			byNode[node] = append(byNode[node], group)
		}

		var questions [2]atomic.Int32
		cluster.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			node := cluster.CurrentNode()
			questions[node].Add(1)

			response := r.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
			for _, asked := range r.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
				group := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: asked.GroupID}
				if node == 0 {
					group.ErrorCode = refusal.Code
				}
				response.Groups = append(response.Groups, group)
			}
			return response, nil, true
		})

		client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}

		result := describeShareGroupOffsets(t.Context(), client, slices.Concat(byNode[0][:96], byNode[1][:96]))
		client.Close()
		if got := [2]int{int(questions[0].Load()), int(questions[1].Load())}; got != [2]int{wantQuestions, 3} {
			t.Errorf("%s: the two brokers got %v questions, want %d and 3", refusal.Message, got, wantQuestions)
		}
		if len(result.failures) != 96 || !errors.Is(result.summaryError(), refusal) {
			t.Errorf("%s: %d groups have failed with %v, want the 96 of one broker",
				refusal.Message, len(result.failures), result.summaryError())
		}
	}
}
