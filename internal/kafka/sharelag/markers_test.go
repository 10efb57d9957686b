package sharelag

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMarkerCheck(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.TransactionalID("producer"))
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer client.Close()
	must(client.BeginTransaction())
	must(client.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr())
	must(client.EndTransaction(ctx, kgo.TryCommit))

	var fetches atomic.Int64
	var denies atomic.Bool
	cluster.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		fetches.Add(1)
		if !denies.Load() {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{
			TopicID:    req.(*kmsg.FetchRequest).Topics[0].TopicID,
			Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.TopicAuthorizationFailed.Code}},
		}}
		return resp, nil, true
	})

	var markers MarkerCheck
	for _, step := range []struct {
		name        string
		lag, end    int64
		denies      bool
		want        LastOffset
		wantFetches int64
	}{
		{name: "a larger lag", lag: 2, end: 2, want: LastUnchecked},
		{name: "a record", lag: 1, end: 1, want: LastRecord, wantFetches: 1},
		{name: "a marker", lag: 1, end: 2, want: LastMarker, wantFetches: 1},
		{name: "the same marker", lag: 1, end: 2, want: LastMarker},
		{name: "without Read", lag: 1, end: 3, denies: true, want: LastDenied, wantFetches: 1},
		{name: "another offset without Read", lag: 1, end: 4, denies: true, want: LastDenied},
	} {
		log := &Log{End: step.end}
		partition := Partition{Topic: "orders", Lag: &step.lag, Log: log}
		s := &Snapshot{
			Groups:      map[string]*Group{"billing": {Partitions: []Partition{partition}}},
			Topics:      map[string]Config{},
			Replication: map[string]Replication{},
		}
		s.describeTopics(ctx, client, []string{"orders"})
		denies.Store(step.denies)

		markers.Check(ctx, client, s)
		if got := fetches.Swap(0); log.Last != step.want || got != step.wantFetches {
			t.Errorf("%s: got %v after %d fetches, want %v after %d",
				step.name, log.Last, got, step.want, step.wantFetches)
		}
	}
}
