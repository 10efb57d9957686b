package sharelag

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestEndsOfTopicsWithoutAGroup(t *testing.T) {
	client, err := kgo.NewClient(kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(1, "orders")).ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}, &kgo.Record{Topic: "orders"}).
		FirstErr(); err != nil {
		t.Fatal(err)
	}

	var s Snapshot
	s.AddEnds(t.Context(), client, []string{"orders", "deleted"})
	if len(s.Ends) != 1 || s.WithoutGroup(s.Ends[0].TopicID, 0).Log.End != 2 ||
		s.WithoutGroup("of another cluster", 0) != nil {
		t.Errorf("want the end 2, only for the id of orders, got %+v", s.Ends)
	}
}
