package live

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestBrokersAreAskedOnlyForAViewer(t *testing.T) {
	t.Parallel()
	cluster := testkit.Broker(t)
	var mu sync.Mutex
	var asked []string
	cluster.ControlKey(int16(kmsg.ShareGroupDescribe), func(r kmsg.Request) (kmsg.Response, error, bool) {
		mu.Lock()
		defer mu.Unlock()
		asked = append(asked, r.(*kmsg.ShareGroupDescribeRequest).GroupIDs...)
		return nil, nil, false
	})

	questions := func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(asked)
	}

	member, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()

	if _, err := member.Request(t.Context(), &kmsg.ShareGroupHeartbeatRequest{
		GroupID:              "billing",
		MemberID:             "m",
		SubscribedTopicNames: []string{"orders"},
	}); err != nil {
		t.Fatal(err)
	}

	a := auditor(t)
	defer a.Close(t.Context())

	l := New(Config{
		Open: func(ctx context.Context) source.Source { return source.Follow(ctx, a.Follow()) },
		Access: &Access{
			Options: func() []kgo.Opt { return []kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...)} },
			Groups:  func() []string { return []string{"billing"} },

			OmitAddresses: true,
		},
	})

	withoutViewer, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()

	l.watchLag(withoutViewer, new(Lag))
	if got := questions(); got != nil {
		t.Errorf("without a viewer, the brokers were asked about %q, want no question", got)
	}

	answer := l.addViewer().model.brokers
	defer l.stopUnwatchedFeed()
	defer l.removeViewer()

	testkit.Eventually(t, "an answer", func() bool { return answer() != nil })
	if members := answer().Groups["billing"].Members; len(members) != 1 || members[0].Host != "" {
		t.Errorf("the page has the members %+v, want one without its host", members)
	}
	if got := slices.Compact(questions()); !slices.Equal(got, []string{"billing"}) {
		t.Errorf("the brokers were asked about %q, want only billing", got)
	}
}
