package copies

import (
	"bytes"
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	copyCount      = 3
	partitionCount = 4
	// longDelay is what a large record takes under a CPU limit, and what a quota can ask for.
	longDelay = 5 * writeWindow
)

// senderRig has a Sender and a broker in virtual time. It is also the Sender's compressor.
type senderRig struct {
	t          *testing.T
	cluster    *kfake.Cluster
	sender     *Sender
	topic      *kafkaread.Topic
	producerID int64

	compressionTime time.Duration
	compressions    int
	batches         atomic.Int64 // that takeAllBatches has answered
}

func withSender(t *testing.T, test func(r *senderRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &senderRig{t: t}
		compressors[kgo.CodecGzip] = r
		defer func() { compressors[kgo.CodecGzip] = gzipCompressor }()

		var network kfake.VirtualNetwork
		r.cluster = testkit.Broker(t, kfake.NumBrokers(1), kfake.Ports(9092), kfake.ListenFn(network.Listen),
			kfake.SeedTopics(partitionCount, "orders"))
		gate := new(Gate)
		connection, err := gate.Guard([]kgo.Opt{kgo.SeedBrokers(r.cluster.ListenAddrs()...), kgo.Dialer(network.DialContext)})
		r.check(err)
		client, err := kafkaread.NewClient(connection)
		r.check(err)
		defer client.Close()

		r.topic, err = client.Describe(t.Context(), "orders")
		r.check(err)
		r.producerID, err = NewProducerID(t.Context(), client)
		r.check(err)
		r.sender = &Sender{Client: client, Gate: gate, BatchRecords: 1, BatchBytes: MaxSharedBatchBytes}
		r.sender.Renew = func(context.Context) error { return nil }
		test(r)
	})
}

func (r *senderRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *senderRig) Compress(dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	r.compressions++
	time.Sleep(r.compressionTime)
	return gzipCompressor.Compress(dst, src, flags...)
}

// takeAllBatches makes the broker ignore sequence numbers, as it does when it has forgotten a producer id.
func (r *senderRig) takeAllBatches(throttle time.Duration) {
	r.cluster.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		response := request.ResponseKind().(*kmsg.ProduceResponse)
		response.ThrottleMillis = int32(throttle.Milliseconds())
		for _, topic := range request.(*kmsg.ProduceRequest).Topics {
			taken := kmsg.ProduceResponseTopicPartition{BaseOffset: r.batches.Add(1) - 1}
			response.Topics = append(response.Topics, kmsg.ProduceResponseTopic{
				Topic:      topic.Topic,
				TopicID:    topic.TopicID,
				Partitions: []kmsg.ProduceResponseTopicPartition{taken},
			})
		}
		return response, nil, true
	})
}

func (r *senderRig) newTransfer(partition int32, value []byte) *Transfer {
	transfer := &Transfer{Topic: r.topic, Intent: &history.Intent{Partition: partition, ProducerID: r.producerID}}
	for i := range copyCount {
		id := strconv.Itoa(i)
		record := &kgo.Record{Value: value, Headers: []kgo.RecordHeader{{Key: letter.HeaderID, Value: []byte(id)}}}
		transfer.Copies = append(transfer.Copies, Copy{Record: record, Codec: kgo.CodecGzip})
		transfer.Intent.Claims = append(transfer.Intent.Claims, &history.Claim{IDHash: history.HashID(id)})
	}
	return transfer
}

func (r *senderRig) send(transfers ...*Transfer) {
	r.t.Helper()
	r.check(r.sender.Send(r.t.Context(), transfers))
}

func (r *senderRig) wantBatches(want int64) {
	r.t.Helper()
	if got := r.batches.Load(); got != want {
		r.t.Errorf("the broker has got %d batches, want %d", got, want)
	}
}

func (r *senderRig) wantComplete(transfer *Transfer) {
	r.t.Helper()
	if !transfer.IsComplete() {
		r.t.Errorf("the copies have the offsets %v, want %d offsets", transfer.Offsets, copyCount)
	}
}

func TestCopiesArriveAlthoughEachIsDelayed(t *testing.T) {
	for name, delay := range map[string]struct{ compression, throttle time.Duration }{
		"none":                  {},
		"slow compression":      {compression: longDelay},
		"very slow compression": {compression: 2 * longPause},
		"used-up quota":         {throttle: longDelay},
	} {
		t.Run(name, func(t *testing.T) {
			withSender(t, func(r *senderRig) {
				r.compressionTime = delay.compression
				r.takeAllBatches(delay.throttle)
				transfer := r.newTransfer(0, nil)
				r.send(transfer)
				r.wantComplete(transfer)
				r.wantBatches(copyCount)
			})
		})
	}
}

func TestCopyIsNotSentIfItsIntentIsRevokedDuringTheDelay(t *testing.T) {
	for name, test := range map[string]struct {
		compression, throttle time.Duration
		wantBatches           int64
	}{
		"slow compression": {compression: longDelay},
		"used-up quota":    {throttle: longDelay, wantBatches: 1},
	} {
		t.Run(name, func(t *testing.T) {
			withSender(t, func(r *senderRig) {
				r.compressionTime = test.compression
				r.takeAllBatches(test.throttle)
				transfer := r.newTransfer(0, nil)
				revokedAt := time.Now().Add(longDelay / 2)
				r.sender.Renew = func(context.Context) error {
					if time.Now().After(revokedAt) {
						transfer.Intent.RevokedAt = revokedAt
					}
					return nil
				}
				r.send(transfer)
				r.wantBatches(test.wantBatches)
			})
		})
	}
}

func TestCopiesThatARivalHasSentAreNotRepeatedAfterAFreeze(t *testing.T) {
	withSender(t, func(r *senderRig) {
		ofRival := r.newTransfer(0, nil)
		ofRival.Copies = ofRival.Copies[:2]
		r.send(ofRival)

		r.takeAllBatches(0)
		isFrozen := true
		r.sender.Renew = func(context.Context) error {
			if isFrozen {
				time.Sleep(2 * longPause)
				isFrozen = false
			}
			return nil
		}
		transfer := r.newTransfer(0, nil)
		r.send(transfer)
		r.wantComplete(transfer)
		r.wantBatches(copyCount - 2)
	})
}

func TestLargeCopiesForManyPartitionsAreCompressedOnce(t *testing.T) {
	withSender(t, func(r *senderRig) {
		const noiseBytes = MaxSharedBatchBytes * 2 / 3 // so that only one compressed copy fits into a request
		value := testkit.RepeatedNoise(noiseBytes, noiseBytes)
		var transfers []*Transfer
		for partition := range int32(partitionCount) {
			transfer := r.newTransfer(partition, value)
			transfer.Copies = transfer.Copies[:1]
			transfers = append(transfers, transfer)
		}

		r.send(transfers...)
		if r.compressions != partitionCount {
			r.t.Errorf("%d copies were compressed %d times", partitionCount, r.compressions)
		}
	})
}

func TestSmallCopiesForOneLeaderShareARequest(t *testing.T) {
	withSender(t, func(r *senderRig) {
		var requests atomic.Int64
		r.cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
			requests.Add(1)
			return nil, nil, false
		})

		r.send(r.newTransfer(0, nil), r.newTransfer(1, nil))
		if got := requests.Load(); got != copyCount {
			r.t.Errorf("got %d requests, want %d", got, copyCount)
		}
	})
}
