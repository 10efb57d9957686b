package ledger

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The ages of a survey are too coarse to tell whether records have arrived just after the log began.
func TestPartitionIsSettledWithoutAnyDelivery(t *testing.T) {
	client, err := kgo.NewClient(kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(1, "orders")).ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, at := range []float64{-50, 5, 6} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Timestamp: logtest.Time(at)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Partition = 1
	m.Deliver(1, 0, 0, 1).Ack(2, "accept")
	m.Deliver(78, 1, 1, 1).Ack(79, "accept")
	a := New(Options{})
	for _, e := range parse(t, l) {
		a.Add(e)
	}
	brokers := survey(80, 3, 0, 3)
	brokers.Groups["billing"].Partitions[0].Log.Arrived = []int64{0, 0, 0, 2, 3}
	brokers.AddHistory(t.Context(), client, a.Beginnings(), nil)
	expectBalance(t, a.View(Outside{Brokers: brokers}), Balance{Accepted: 2, Unseen: 2})
}
