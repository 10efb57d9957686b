package copies

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

const (
	copyCount = 3
	// longDelay is what a large record takes under a CPU limit, and what a quota can ask for.
	longDelay = 5 * writeWindow
)

// slowdown is something that delays each copy.
type slowdown struct {
	compression time.Duration
	throttle    time.Duration
}

var slowdowns = map[string]slowdown{
	"none":             {},
	"slow compression": {compression: longDelay},
	"used-up quota":    {throttle: longDelay},
}

type slowCompressor struct {
	kgo.Compressor
	delay time.Duration
}

func (c slowCompressor) Compress(dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	time.Sleep(c.delay)
	return c.Compressor.Compress(dst, src, flags...)
}

// sendCopies sends an intent in virtual time, and returns how many batches the broker has got. A rival revokes the intent
// after the time revokeAfter.
func sendCopies(t *testing.T, slow slowdown, revokeAfter time.Duration) (transfer *Transfer, batches int64) {
	compressors[kgo.CodecGzip] = slowCompressor{Compressor: gzipCompressor, delay: slow.compression}
	defer func() { compressors[kgo.CodecGzip] = gzipCompressor }()

	synctest.Test(t, func(t *testing.T) {
		var network kfake.VirtualNetwork
		cluster := testkit.Broker(t, kfake.NumBrokers(1), kfake.Ports(9092), kfake.ListenFn(network.Listen), kfake.SeedTopics(1, "orders"))
		cluster.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			response := request.ResponseKind().(*kmsg.ProduceResponse)
			response.ThrottleMillis = int32(slow.throttle.Milliseconds())
			for _, topic := range request.(*kmsg.ProduceRequest).Topics {
				partitions := []kmsg.ProduceResponseTopicPartition{{BaseOffset: batches}}
				response.Topics = append(response.Topics, kmsg.ProduceResponseTopic{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: partitions})
				batches++
			}
			return response, nil, true
		})

		sender := newTestSender(t, kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.Dialer(network.DialContext))
		topic, err := sender.Client.Describe(t.Context(), "orders")
		if err != nil {
			t.Fatal(err)
		}
		transfer = &Transfer{
			Intent: &history.Intent{Claims: make([]*history.Claim, copyCount)},
			Topic:  topic,
			Copies: slices.Repeat([]Copy{{Record: kgo.StringRecord("job"), Codec: kgo.CodecGzip}}, copyCount),
		}

		revokedAt := time.Now().Add(revokeAfter)
		sender.Renew = func(context.Context) error {
			if time.Now().After(revokedAt) {
				transfer.Intent.RevokedAt = revokedAt
			}
			return nil
		}
		if err := sender.Send(t.Context(), []*Transfer{transfer}); err != nil {
			t.Fatal(err)
		}
	})
	return transfer, batches
}

func newTestSender(t *testing.T, connection ...kgo.Opt) *Sender {
	gate := new(Gate)
	guarded, err := gate.Guard(connection)
	if err != nil {
		t.Fatal(err)
	}
	client, err := kafkaread.NewClient(guarded)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return &Sender{Client: client, Gate: gate, BatchRecords: 1, BatchBytes: MaxSharedBatchBytes}
}

func TestCopiesArriveAlthoughEachIsDelayed(t *testing.T) {
	for name, slow := range slowdowns {
		t.Run(name, func(t *testing.T) {
			transfer, batches := sendCopies(t, slow, time.Hour)
			if !transfer.IsComplete() || batches != copyCount {
				t.Errorf("got the offsets %v in %d batches, want %d of each", transfer.Offsets, batches, copyCount)
			}
		})
	}
}

func TestCopyIsNotSentIfItsIntentIsRevokedDuringTheDelay(t *testing.T) {
	for name, wantBatches := range map[string]int64{"slow compression": 0, "used-up quota": 1} {
		t.Run(name, func(t *testing.T) {
			if _, batches := sendCopies(t, slowdowns[name], longDelay/2); batches != wantBatches {
				t.Errorf("the broker has got %d batches, want %d", batches, wantBatches)
			}
		})
	}
}
