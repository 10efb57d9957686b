package redrive

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// sourceRig is a broker with records in partition 0 of orders.
type sourceRig struct {
	t       *testing.T
	cluster *kfake.Cluster
	opts    []kgo.Opt
	client  *kgo.Client
}

func newSourceRig(t *testing.T, records int) *sourceRig {
	t.Parallel()
	r := &sourceRig{t: t}
	r.cluster, r.opts, r.client = broker(t, "orders", "dlq.orders", "retry")
	for i := range records {
		put(t, r.client, sourceRecordAt(i))
	}
	return r
}

func sourceRecordAt(offset int) *kgo.Record {
	number := []byte(strconv.Itoa(offset))
	return &kgo.Record{Topic: "orders", Key: append([]byte("k"), number...), Value: number, Headers: []kgo.RecordHeader{
		{Key: "n", Value: number}, {Key: "binary", Value: []byte{0, 0xff, '\n'}}, {Key: "null"},
		{Key: "empty", Value: []byte{}},
	}}
}

// brokerLetter returns a dead letter as Kafka writes it by default.
func brokerLetter(group string, offset int) *kgo.Record {
	return &kgo.Record{Topic: "dlq.orders", Headers: []kgo.RecordHeader{
		{Key: "__dlq.errors.topic", Value: []byte("orders")}, {Key: "__dlq.errors.partition", Value: []byte("0")},
		{Key: "__dlq.errors.offset", Value: []byte(strconv.Itoa(offset))}, {
			Key:   "__dlq.errors.group",
			Value: []byte(group),
		},
	}}
}

func (r *sourceRig) putBrokerLetters(offsets ...int) {
	for _, offset := range offsets {
		put(r.t, r.client, brokerLetter("billing", offset))
	}
}

func listOf(first, last int64) Options {
	return Options{Reread: "orders", Records: []Range{{Topic: "orders", First: first, Last: last, Line: 1}}}
}

func (r *sourceRig) fromDLQ(terms ...string) Options {
	filter, err := ParseFilter(terms)
	r.check(err)
	return Options{Topic: "dlq.orders", Reread: "orders", Filter: filter}
}

func (r *sourceRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// replay does a dry run and then the redrive. Both must have the wanted counts.
func (r *sourceRig) replay(o Options, replayed int64, skipped Skipped) (result Result) {
	r.t.Helper()
	o.Client = r.opts
	for _, o.DryRun = range []bool{true, false} {
		var err error
		result, err = Run(r.t.Context(), o)
		if err != nil || result.Redriven != replayed || result.Skipped != skipped {
			r.t.Fatalf("got %+v, %v; want %d replayed, and %+v skipped", result, err, replayed, skipped)
		}
	}
	return result
}

// wantCopies checks the values of the replayed records in orders, and returns the records.
func (r *sourceRig) wantCopies(want string) (copies []*kgo.Record) {
	r.t.Helper()
	var values []string
	for _, rec := range all(r.t, r.opts, "orders") {
		if info, _, _ := parseDeadLetterHeaders(rec); info.ID != "" {
			copies = append(copies, rec)
			values = append(values, string(rec.Value))
		}
	}

	if got := strings.Join(values, " "); got != want {
		r.t.Fatalf("got the copies %q, want %q", got, want)
	}
	return copies
}

func TestAllFormsShareOneHistory(t *testing.T) {
	r := newSourceRig(t, 6)
	r.putBrokerLetters(1, 3, 3)
	r.replay(Options{Topic: "dlq.orders"}, 0, Skipped{NoPayload: 3})
	r.replay(Options{Topic: "dlq.orders", Reread: "retry", MaxHops: 9}, 0, Skipped{NoPayload: 3})

	result := r.replay(r.fromDLQ(), 2, Skipped{})
	if result.Read != 3 || !strings.Contains(fmt.Sprint(result.Warnings), "cannot be sure") {
		t.Errorf("got %+v, want 3 read, and a warning about the missing topic id", result)
	}
	r.replay(listOf(1, 4), 2, Skipped{})
	r.putBrokerLetters(4)
	r.replay(r.fromDLQ(), 0, Skipped{})

	got, want := r.wantCopies("1 3 2 4")[0], sourceRecordAt(1)
	if !bytes.Equal(got.Key, want.Key) || fmt.Sprintf("%#v", got.Headers[:4]) != fmt.Sprintf("%#v", want.Headers) {
		t.Errorf("got %+v, want the key and headers of %+v", got, want)
	}
}

func TestRereadTakesEachRecordFromItsOwnPartition(t *testing.T) {
	r := newSourceRig(t, 3)
	for _, value := range []string{"a", "b", "c"} {
		put(t, r.client, &kgo.Record{Topic: "orders", Partition: 1, Key: []byte(value), Value: []byte(value)})
	}

	o := listOf(0, 2)
	o.Records = append(o.Records, Range{Topic: "orders", Partition: 1, First: 1, Last: 2})
	o.To = "retry"
	r.replay(o, 5, Skipped{})

	var got []string
	for _, record := range all(t, r.opts, "retry") {
		got = append(got, string(record.Value))
	}
	slices.Sort(got)
	if want := []string{"0", "1", "2", "b", "c"}; !slices.Equal(got, want) {
		t.Errorf("got the copies %q, want %q", got, want)
	}
}

func TestNoOtherRecordReplacesAMissingRecord(t *testing.T) {
	r := newSourceRig(t, 3)
	producer, err := kgo.NewClient(
		append(r.opts, kgo.TransactionalID("a"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	r.check(err)
	defer producer.Close()

	r.check(producer.BeginTransaction())
	put(t, producer, sourceRecordAt(3))
	r.check(producer.EndTransaction(t.Context(), kgo.TryAbort))
	put(t, r.client, sourceRecordAt(5), sourceRecordAt(6))
	r.check(r.cluster.DeleteRecords("orders", 0, 2))

	o := listOf(0, 1)
	o.Records = append(o.Records, Range{Topic: "orders", First: 3, Last: 4}, Range{Topic: "orders", First: 6, Last: 6})
	var named []string
	o.Refused = func(id string, _ error) { named = append(named, id) }

	if result := r.replay(o, 1, Skipped{Expired: 2}); result.NoRecord != 2 || !slices.Contains(named, "orders/0/0-1") {
		t.Errorf("got %+v and %v, want 2 without a record, and the expired range", result, named)
	}
	if result := r.replay(o, 0, Skipped{}); result.KnownExpired != 2 {
		t.Errorf("got %+v, want 2 known to be expired", result)
	}

	r.wantCopies("6")

	markers := Replay{
		Topic:    "orders",
		TopicID:  codec.UUID(r.cluster.TopicInfo("orders").TopicID).String(),
		Offset:   3,
		NoRecord: 2,
	}

	var history []Replay
	r.check(ReadReplays(t.Context(), r.opts, func(entry Replay) { history = append(history, entry) }, func(string) {}))
	if !slices.Contains(history, markers) {
		t.Errorf("got the history %+v, want it to have %+v", history, markers)
	}
}

func TestEmptyResponseIsNoMissingRecord(t *testing.T) {
	r := newSourceRig(t, 3)
	r.cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		resp := request.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{}}}}
		return resp, nil, true
	})
	r.replay(listOf(1, 1), 1, Skipped{})
}

func TestSignsOfARecreatedTopic(t *testing.T) {
	r := newSourceRig(t, 3)
	o := listOf(0, 1)
	o.Records[0].TopicID = codec.UUID{9}.String()
	o.IgnoreTimestamps = true
	r.replay(o, 0, Skipped{Recreated: 2})

	o = listOf(0, 3)
	o.Client = r.opts
	if _, err := Run(t.Context(), o); !strings.Contains(fmt.Sprint(err),
		"line 1: partition 0 of orders has no offset 3") {
		t.Errorf("got %v, want the range refused", err)
	}

	older := brokerLetter("billing", 2)
	older.Timestamp = time.Now().Add(-time.Hour)
	put(t, r.client, older)
	o = r.fromDLQ()
	r.replay(o, 0, Skipped{Timestamp: 1})
	o.IgnoreTimestamps = true
	r.replay(o, 1, Skipped{})
	r.wantCopies("2")
}

func TestSourceIsPreferredToABrokersCopy(t *testing.T) {
	r := newSourceRig(t, 3)
	for offset, value := range []string{"0", "1", "earlier"} {
		copied := brokerLetter("billing", offset)
		copied.Key = sourceRecordAt(offset).Key
		copied.Value = []byte(value)
		put(t, r.client, copied)
	}
	r.check(r.cluster.DeleteRecords("orders", 0, 1))

	result := r.replay(r.fromDLQ(), 3, Skipped{})
	r.replay(r.fromDLQ("group=billing"), 0, Skipped{})
	if first := r.wantCopies("1 0 earlier")[0]; first.Headers[0].Key != "n" || result.Read != 3 {
		t.Errorf("got %v and %+v, want the record's own headers, and 3 read", first.Headers, result)
	}
}

func TestRereadKeepsNewerValues(t *testing.T) {
	r := newSourceRig(t, 0)
	r.check(r.cluster.CreateTopic("state", 1, map[string]string{"cleanup.policy": "compact"}))
	for _, key := range []string{"a", "b", "a"} {
		put(t, r.client, &kgo.Record{Topic: "state", Key: []byte(key), Value: []byte("v")})
	}
	r.replay(Options{Reread: "state", Records: []Range{{Topic: "state", Last: 1}}}, 1, Skipped{Superseded: 1})
}

func TestRereadSkipsOnlyTheRefusedRecord(t *testing.T) {
	r := newSourceRig(t, 1)
	put(t, r.client, &kgo.Record{Topic: "orders", Value: []byte("unwanted")}, sourceRecordAt(2))
	r.cluster.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		topic := request.(*kmsg.ProduceRequest).Topics[0]
		resp := request.ResponseKind().(*kmsg.ProduceResponse)
		resp.Topics = []kmsg.ProduceResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID,
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidRecord.Code}}}}
		return resp, nil, bytes.Contains(topic.Partitions[0].Records, []byte("unwanted"))
	})

	o := listOf(0, 2)
	o.Client = r.opts
	if result, err := Run(t.Context(), o); err != nil || result.Skipped.Refused != 1 {
		t.Fatalf("got %+v, %v; want one refused", result, err)
	}
	r.wantCopies("0 2")
}

func TestInterruptedAndConcurrentRereads(t *testing.T) {
	const records = 100
	r := newSourceRig(t, records)
	o := listOf(0, records-1)
	o.Client = r.opts
	o.To = "retry"
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	requests := 0
	r.cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		if requests++; requests == 30 { // within the second transaction
			interrupt()
		}
		return nil, nil, false
	})

	if result, err := Run(ctx, o); err == nil || result.Done {
		t.Fatalf("got %+v, %v; want an interrupted run", result, err)
	}

	var wg sync.WaitGroup
	for maxHops := range 2 { // each value has its own transactional id
		wg.Go(func() {
			own := o
			own.MaxHops = maxHops
			if _, err := Run(t.Context(), own); err != nil {
				t.Error(err)
			}
		})
	}

	wg.Wait()
	once(t, all(t, r.opts, "retry"), records)
}

func TestUncertainRangesNeedInclude(t *testing.T) {
	r := newSourceRig(t, 3)
	o := Options{Reread: "orders", Records: []Range{
		{Topic: "orders", Cause: "no_payload"},
		{Topic: "orders", First: 1, Last: 1, Cause: "delivery_limit", Uncertain: true},
		{Topic: "orders", First: 2, Last: 2, Cause: "end_not_logged"},
	}}
	o.Include = r.replay(o, 1, Skipped{Uncertain: 2}).UncertainCauses
	r.replay(o, 2, Skipped{})
}

func TestFiltersOnRereadPayloads(t *testing.T) {
	r := newSourceRig(t, 5)
	r.putBrokerLetters(0, 1, 2, 3, 4)
	r.replay(r.fromDLQ("key=k3"), 1, Skipped{})
	r.replay(r.fromDLQ("header.n=1", "header.__dlq.errors.group=bill*"), 1, Skipped{})
	r.replay(r.fromDLQ("key.in!=k0,k9", "offset!=2"), 1, Skipped{})
	r.wantCopies("3 1 4")
}

func TestDiscardCoversARecordInItsGroup(t *testing.T) {
	r := newSourceRig(t, 3)
	r.putBrokerLetters(0, 1, 2)
	discard := func(term string, dryRun bool, want int64) {
		t.Helper()
		o := DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.fromDLQ(term).Filter, DryRun: dryRun}
		if result, err := Discard(t.Context(), o); err != nil || result.Discarded != want {
			t.Fatalf("got %+v, %v; want %d discarded", result, err, want)
		}
	}

	discard("key!=k0", false, 0) // the keys are unknown
	discard("group=billing", true, 3)
	discard("offset!=2", false, 2)
	discard("offset!=2", false, 0)

	r.replay(listOf(0, 2), 1, Skipped{})
	put(t, r.client, brokerLetter("billing", 0), brokerLetter("shipping", 1))
	o := r.fromDLQ()
	r.replay(o, 1, Skipped{})
	o.Include = []string{IncludeDiscarded}
	r.replay(o, 1, Skipped{})
	r.wantCopies("2 1 0")
}

func TestLimitLeavesTheRestToTheNextRun(t *testing.T) {
	r := newSourceRig(t, 4)
	r.putBrokerLetters(0, 1, 2, 3)
	for i := 4; i < 40; i++ {
		put(t, r.client, dead(i, nil))
	}

	o := r.fromDLQ()
	o.To = "retry"
	o.Limit = 3

	for range 3 {
		if result := r.replay(o, 3, Skipped{}); !result.Limited || result.Done {
			t.Fatalf("got %+v, want a run that the limit has ended", result)
		}
	}

	o.Limit = 0
	r.replay(o, 31, Skipped{})
	once(t, all(t, r.opts, "retry"), 40)
}

func TestLimitKeepsTheDeadLetterThatSelectsARecord(t *testing.T) {
	r := newSourceRig(t, 0)
	put(t, r.client, brokerLetter("billing", 0), dead(3, nil), dead(0, func(l *letter.Letter) { l.Group = "shipping" }))
	o := Options{Topic: "dlq.orders", Filter: r.fromDLQ("group=billing").Filter, Limit: 1}
	r.replay(o, 1, Skipped{})
	r.replay(o, 1, Skipped{})
	r.wantCopies("3 0")
}

func TestRereadAndDiscardNeedTheHistory(t *testing.T) {
	r := newSourceRig(t, 1)
	r.cluster.ControlKey(int16(kmsg.CreateTopics), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		resp := request.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = []kmsg.CreateTopicsResponseTopic{
			{Topic: HistoryTopic, ErrorCode: kerr.TopicAuthorizationFailed.Code},
		}
		return resp, nil, true
	})

	put(t, r.client, dead(0, nil))

	o := r.fromDLQ()
	o.Client = r.opts
	_, rereadErr := Run(t.Context(), o)
	_, discardErr := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders"})
	if got := fmt.Sprint(rereadErr, discardErr); strings.Count(got, "cannot work without the history") != 2 {
		t.Errorf("got %s, want both refused", got)
	}
	r.wantCopies("")
}

func TestDiscardByTheKeyInTheSourceTopic(t *testing.T) {
	r := newSourceRig(t, 3)
	r.putBrokerLetters(2, 0, 1)
	o := DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.fromDLQ("key.in=k1,k2", "offset!=2").Filter}
	if result, err := Discard(t.Context(), o); err != nil || result.Unchecked != 2 || result.Discarded != 0 {
		t.Fatalf("got %+v, %v; want 2 unchecked, and none discarded", result, err)
	}

	o.Reread = "orders"
	if result, err := Discard(t.Context(), o); err != nil || result.Unchecked != 0 || result.Discarded != 1 {
		t.Fatalf("got %+v, %v; want none unchecked, and 1 discarded", result, err)
	}

	r.replay(r.fromDLQ(), 2, Skipped{})
	r.wantCopies("0 2")
}

func TestBrokersCopyWarnsOfMissingHeaders(t *testing.T) {
	r := newSourceRig(t, 1)
	copied := brokerLetter("billing", 0)
	copied.Value = []byte("0")
	put(t, r.client, copied)
	result, err := Run(t.Context(), Options{Client: r.opts, Topic: "dlq.orders", DryRun: true})
	r.check(err)
	if !strings.Contains(fmt.Sprint(result.Warnings), "--reread") {
		t.Errorf("got the warnings %q, want one that recommends --reread", result.Warnings)
	}
}

func TestHistoryWritesFitTheTopic(t *testing.T) {
	const expired, complete = 1500, 100
	r := newSourceRig(t, 0)
	r.check(r.cluster.CreateTopic(HistoryTopic, 1, map[string]string{"max.message.bytes": "2000"}))

	var records []*kgo.Record
	for i := range expired {
		records = append(records, sourceRecordAt(2*i), sourceRecordAt(2*i+1), brokerLetter("billing", 2*i))
	}
	put(t, r.client, records...)
	putLetters(t, r.client, complete)
	r.check(r.cluster.DeleteRecords("orders", 0, 2*expired))

	r.replay(r.fromDLQ(), complete, Skipped{Expired: expired})
	if result := r.replay(r.fromDLQ(), 0, Skipped{}); result.KnownExpired+result.Duplicates != expired+complete {
		t.Errorf("the second run: got %+v, want %d records that need no report", result, expired+complete)
	}
	_, err := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders"})
	r.check(err)
}
