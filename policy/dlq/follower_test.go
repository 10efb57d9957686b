package dlq

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

func TestEmptyFetchResponseCostsNoPayload(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(5, kgo.NoCompression())

	for range 3 {
		r.cluster.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			partition := kmsg.FetchResponseTopicPartition{Partition: 1, HighWatermark: 3}
			resp.Topics = []kmsg.FetchResponseTopic{
				{TopicID: r.topic, Partitions: []kmsg.FetchResponseTopicPartition{partition}},
			}
			return resp, nil, true
		})
	}

	r.start(map[string]any{"source": r.address()})

	if v := r.decide(r.request(policy.DefaultDeliveryLimit, reject(3, 4))); !hasProduced(v, 2) {
		t.Errorf("got %q on the last delivery, want 2 complete dead letters", results(v))
	}
}
