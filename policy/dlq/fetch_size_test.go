package dlq

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestRereadFetchesAboutWhatItNeeds(t *testing.T) {
	t.Parallel()
	const recordBytes = 20_000
	r := newRig(t)
	producer, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.ListenAddrs()...), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	for range 400 {
		record := &kgo.Record{Topic: "orders", Partition: 1, Value: make([]byte, recordBytes)}
		if err := producer.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	var fetches, fetchedBytes atomic.Int64
	r.cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		if fetch := request.(*kmsg.FetchRequest); len(fetch.Topics) > 0 {
			fetches.Add(1)
			fetchedBytes.Add(max(int64(fetch.MaxBytes), recordBytes))
		}
		return nil, nil, false
	})
	wantCost := func(name string, records, maxFetches int64) {
		t.Helper()
		maxBytes := records * recordBytes * 3 / 2
		if count, bytes := fetches.Swap(0), fetchedBytes.Swap(0); count == 0 || count > maxFetches || bytes > maxBytes {
			t.Errorf("%s: got %d fetches for %d bytes, want 1 to %d for at most %d",
				name, count, bytes, maxFetches, maxBytes)
		}
	}
	r.start(map[string]any{"source": r.address()})

	for _, c := range []struct {
		name                string
		rejects             []policy.Range
		records, maxFetches int64
	}{
		{name: "one record", rejects: []policy.Range{reject(0, 0)}, records: 1, maxFetches: 1},
		{name: "a few", rejects: []policy.Range{reject(1, 5)}, records: 5, maxFetches: 1},
		{name: "over a megabyte", rejects: []policy.Range{reject(10, 69)}, records: 60, maxFetches: 2},
		{name: "a small gap", rejects: []policy.Range{reject(70, 74), reject(76, 80)}, records: 10, maxFetches: 1},
		{name: "a large gap", rejects: []policy.Range{reject(100, 101), reject(300, 300)}, records: 3, maxFetches: 2},
	} {
		if v := r.decide(r.request(1, c.rejects...)); !hasProduced(v, c.records) {
			t.Fatalf("%s: got %q, want %d complete dead letters", c.name, results(v), c.records)
		}
		wantCost(c.name, c.records, c.maxFetches)
	}

	late := letter.Letter{Group: "g1", Topic: "orders", TopicID: r.topic, Partition: 1, Offset: 7, Time: r.now()}
	late.Strip("not kept")
	spooled := &letter.Record{Topic: "dlq.orders", Headers: late.Headers(letter.KIP1191)}
	if _, err := (payloadRestorer{policy: r.policy, client: producer}).Restore(t.Context(), spooled); err != nil {
		t.Fatal(err)
	}
	wantCost("a late payload", 1, 1)
}
