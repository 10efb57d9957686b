package redrive

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func putLetters(t *testing.T, cl *kgo.Client, n int) {
	var letters []*kgo.Record
	for i := range n {
		letters = append(letters, dead(i, nil))
	}
	put(t, cl, letters...)
}

func TestBatchRecords(t *testing.T) {
	t.Parallel()
	for asked, want := range map[int]int32{0: 1, 7: 7} {
		cluster, opts, cl := broker(t, "orders", "dlq.orders")
		putLetters(t, cl, 300)
		orders := cluster.TopicInfo("orders").TopicID
		var largest atomic.Int32
		cluster.ControlKey(kmsg.Produce.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			topic := request.(*kmsg.ProduceRequest).Topics[0]
			for _, partition := range topic.Partitions {
				var batch kmsg.RecordBatch
				if batch.ReadFrom(partition.Records) == nil && topic.TopicID == orders {
					largest.Store(max(largest.Load(), batch.NumRecords))
				}
			}
			return nil, nil, false
		})
		if _, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", BatchRecords: asked}); err != nil {
			t.Fatal(err)
		}

		once(t, all(t, opts, "orders"), 300)
		if got := largest.Load(); got != want {
			t.Errorf("BatchRecords %d: the largest batch has %d records, want %d", asked, got, want)
		}
	}
}

func TestCoordinatorComesLate(t *testing.T) {
	t.Parallel()
	cluster, opts, cl := broker(t, "orders", "dlq.orders")
	putLetters(t, cl, 5)
	refusals := 0
	cluster.ControlKey(int16(kmsg.FindCoordinator), func(q kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		request := q.(*kmsg.FindCoordinatorRequest)
		if refusals == 6 {
			return nil, nil, false
		}

		refusals++
		answer := q.ResponseKind().(*kmsg.FindCoordinatorResponse)
		for _, key := range request.CoordinatorKeys {
			answer.Coordinators = append(answer.Coordinators, kmsg.FindCoordinatorResponseCoordinator{
				Key:       key,
				NodeID:    -1,
				ErrorCode: kerr.CoordinatorNotAvailable.Code,
			})
		}
		return answer, nil, true
	})

	if r, err := Run(t.Context(), Options{
		Client: append(opts, kgo.RequestRetries(1)),
		Topic:  "dlq.orders",
	}); err != nil || r.Redriven != 5 {
		t.Errorf("Run: got %+v, %v; want 5 replayed", r, err)
	}
}

// Each change happens between the plan and the first transaction.
func TestTopicsChangeDuringARun(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		change   func(*testing.T, *kfake.Cluster, *kgo.Client) error
		redriven int
	}{
		"partitions are added": {func(t *testing.T, _ *kfake.Cluster, cl *kgo.Client) error {
			_, err := kadm.NewClient(cl).CreatePartitions(t.Context(), 2, "orders", "dlq.orders")
			return err
		}, 30},
		"dead letters expire": {func(_ *testing.T, k *kfake.Cluster, _ *kgo.Client) error {
			return k.DeleteRecords("dlq.orders", 1, 10)
		}, 20},
		"the target is created again": {func(_ *testing.T, k *kfake.Cluster, _ *kgo.Client) error {
			return errors.Join(k.DeleteTopic("orders"), k.CreateTopic("orders", 1, nil))
		}, 30},
		"the history is deleted": {func(_ *testing.T, k *kfake.Cluster, _ *kgo.Client) error {
			return k.DeleteTopic(HistoryTopic)
		}, 30},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster, opts, cl := broker(t, "orders", "dlq.orders")
			putLetters(t, cl, 30)
			change := sync.OnceFunc(func() {
				if err := one.change(t, cluster, cl); err != nil {
					t.Error(err)
				}
			})

			scanning := func(done, total int64) {
				if done == total {
					change()
				}
			}

			quick := append(slices.Clip(opts), kgo.UnknownTopicRetries(0))
			r, err := Run(t.Context(), Options{Client: quick, Topic: "dlq.orders", Scanning: scanning})
			if got := len(all(t, opts, "orders")); err != nil || !r.Done || got != one.redriven ||
				r.Redriven != int64(got) {
				t.Errorf("%d records, want %d: %+v, %v", got, one.redriven, r, err)
			}
		})
	}
}

func TestReadGoesOnAfterADeletedTopic(t *testing.T) {
	t.Parallel()
	cluster, opts, cl := broker(t, "dlq.a", "dlq.b", "dlq.orders")
	put(t, cl, &kgo.Record{Topic: "dlq.a"}, &kgo.Record{Topic: "dlq.b"}, dead(0, nil))
	var read []string
	err := Read(t.Context(), opts, []string{"dlq.a", "dlq.b", "dlq.orders"}, func(r *kgo.Record) {
		read = append(read, r.Topic)
		cluster.DeleteTopic("dlq.b")
	}, nil)
	if !IsTopicMissing(err) || !slices.Equal(read, []string{"dlq.a", "dlq.orders"}) {
		t.Errorf("Read: got %v, %v; want dlq.a and dlq.orders, and an error for the missing topic", read, err)
	}
}

// The headers are those that DeadLetterPublishingRecoverer and DeadLetterQueueReporter add, in their order.
func TestLettersOfOtherWriters(t *testing.T) {
	t.Parallel()
	text := func(pairs ...string) (headers []kgo.RecordHeader) {
		for pair := range slices.Chunk(pairs, 2) {
			headers = append(headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
		}
		return headers
	}

	integer := string(binary.BigEndian.AppendUint32(nil, 2))
	long := string(binary.BigEndian.AppendUint64(nil, 41))
	spring := func(prefix, exception string) []kgo.RecordHeader {
		return text(prefix+exception+"-fqcn", "a.B", prefix+"exception-cause-fqcn", "a.C", prefix+exception+"-message",
			"broken", prefix+exception+"-stacktrace", "at a.B",
			prefix+"original-topic", "orders", prefix+"original-partition", integer, prefix+"original-offset", long,
			prefix+"original-timestamp", long,
			prefix+"original-timestamp-type", "CreateTime", "kafka_dlt-original-consumer-group", "billing")
	}

	attempt := text("retry_topic-original-timestamp", "\x01", "retry_topic-attempts", integer,
		"retry_topic-backoff-timestamp", "\x02")
	connect := func(class, message string) []kgo.RecordHeader {
		const p = "__connect.errors."
		return text(p+"topic", "orders", p+"partition", "2", p+"offset", "41", p+"connector.name", "sink", p+"task.id",
			"0", p+"stage", "VALUE_CONVERTER",
			p+"class.name", "a.D", p+"exception.class.name", class, p+"exception.message", message,
			p+"exception.stacktrace", "at a.B")
	}

	for name, headers := range map[string][]kgo.RecordHeader{
		"recoverer":          spring("kafka_dlt-", "exception"),
		"recoverer, bad key": spring("kafka_dlt-", "key-exception"),
		"retryable":          slices.Concat(spring("kafka_", "exception"), attempt, attempt),
		"retryable, bad key": slices.Concat(spring("kafka_", "key-exception"), attempt),
		"retryable, second time": slices.Concat(text("ackproxy.dlq.id", "billing/AAAAAAAAAAAAAAAAAAAAAA/0/3",
			"ackproxy.dlq.hops", "1"), spring("kafka_", "exception"), attempt),
		"connect":                 connect("a.B", "broken"),
		"connect without message": connect("broken", ""),
	} {
		opts, cl := brokers(t, "orders", "orders-dlt")
		put(t, cl, &kgo.Record{Topic: "orders-dlt", Value: []byte("v"), Headers: append(text("own", "x"), headers...)})
		filter, _ := ParseFilter([]string{"message=broken", "offset=41"})
		if r, err := Run(t.Context(), Options{Client: opts, Topic: "orders-dlt", Filter: filter}); err != nil ||
			r.Redriven != 1 {
			t.Fatalf("%s: got %+v, %v; want 1 replayed", name, r, err)
		}

		back := all(t, opts, "orders")[0]
		var names []string
		for _, h := range back.Headers {
			names = append(names, h.Key)
		}

		if back.Partition != 2 || !slices.Equal(names, []string{"own", "ackproxy.dlq.id", "ackproxy.dlq.hops"}) {
			t.Errorf("%s: got partition %d and headers %v, want 2 and the original header, id and hops",
				name, back.Partition, names)
		}
	}
}

// A broker that hangs up on small requests, too, says nothing about the size of a record.
func TestOutageSkipsNoLargeRecord(t *testing.T) {
	t.Parallel()
	cluster, opts, _ := broker(t, "dlq.orders")
	if err := cluster.CreateTopic("orders", 1, map[string]string{"max.message.bytes": "9000000"}); err != nil {
		t.Fatal(err)
	}

	cl, err := kgo.NewClient(append(opts, kgo.ProducerBatchMaxBytes(4<<20))...)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	put(t, cl, dead(0, func(l *letter.Letter) { l.Source.Value = make([]byte, 2<<20) }))
	requests := 0
	cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		requests++
		return nil, io.EOF, requests > 1 && requests < 10
	})

	if r, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders"}); err != nil || r.Redriven != 1 {
		t.Fatalf("Run: got %+v, %v; want 1 replayed", r, err)
	}
	if codec := all(t, opts, "orders")[0].Attrs.CompressionType(); codec != 0 {
		t.Errorf("codec: got %d, want no compression", codec)
	}
}
