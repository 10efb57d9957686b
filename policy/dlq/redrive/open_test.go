package redrive

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// openRig has a counter that follows the dead letters for the whole test.
type openRig struct {
	*sourceRig
	counter    *OpenCounter
	fetched    atomic.Int64 // requests
	configured ConfiguredLimit
}

func newOpenRig(t *testing.T) *openRig {
	r := &openRig{sourceRig: newSourceRig(t, 0)}
	r.counter = &OpenCounter{Client: r.opts, IsDLQTopic: func(topic string) bool { return strings.HasPrefix(topic, "dlq.") }}
	t.Cleanup(r.counter.Close)
	r.cluster.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		r.fetched.Add(1)
		return nil, nil, false
	})
	return r
}

func (r *openRig) letter(group string, offset int, payload letter.Payload) *kgo.Record {
	return dead(offset, func(l *letter.Letter) {
		l.Group, l.TopicID, l.Payload = group, r.topicID(), payload
		if payload != letter.Full {
			l.Source = nil
		}
	})
}

func (r *openRig) filter(terms ...string) Filter {
	filter, err := ParseFilter(terms)
	r.check(err)
	return filter
}

func (r *openRig) counted() map[string]int64 {
	r.t.Helper()
	result, err := r.counter.Count(r.t.Context(), nil)
	r.check(err)
	counts := map[string]int64{}
	for _, count := range result.Counts {
		if count.Open > 0 {
			counts[count.Group] += count.Open
		}
		if count.Oldest.IsZero() != (count.Open == 0) {
			r.t.Errorf("got %+v, want a time if and only if one is open", count)
		}
	}
	return counts
}

func (r *openRig) inspect(terms ...string) (letters []Letter) {
	inspector, err := NewInspectorForTopics(r.t.Context(), r.opts, []string{"dlq.orders"}, func(w string) { r.t.Error(w) })
	r.check(err)
	options := ReadOptions{
		Client: r.opts, Topics: []string{"dlq.orders"}, Filter: r.filter(terms...), ConfiguredLimit: r.configured,
		KeepsOrder: true,
	}
	r.check(inspector.Read(r.t.Context(), options, func(l *Letter, _ *kgo.Record, isLetter bool) {
		if isLetter {
			letters = append(letters, *l)
		}
	}))
	return letters
}

func (r *openRig) inspected() map[string]int64 {
	var summary Summary
	for _, l := range r.inspect() {
		summary.Add(l, true)
	}
	counts := map[string]int64{}
	for _, row := range summary.Rows() {
		if row.Open != 0 {
			counts[row.Group] += int64(row.Open)
		}
	}
	return counts
}

func (r *openRig) redrive(dryRun bool, terms ...string) Result {
	if dryRun { // a filter without a position, so that it begins with the first dead letter
		terms = append(terms, "topic=orders")
	}
	result, err := Run(r.t.Context(), Options{
		Client: r.opts, Topic: "dlq.orders", Filter: r.filter(terms...), MaxHops: DefaultMaxHops, DryRun: dryRun,
		ConfiguredLimit: r.configured,
	})
	r.check(err)
	return result
}

func (r *openRig) discard(note string, terms ...string) {
	_, err := Discard(r.t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.filter(terms...), Note: note})
	r.check(err)
}

func (r *openRig) accept(group string, offset int) {
	r.check(history.Create(r.t.Context(), r.client, "dlq.orders", func(string) {}))
	entry := history.Entry{
		Kind: history.Accepted, TopicID: r.topicID().String(), Partition: int32(offset % 3), Offset: int64(offset),
		Group: group, Value: time.Now().UnixMilli(),
	}
	put(r.t, r.client, entry.Record())
}

func (r *openRig) deleteOldest(partition int32) {
	if info := r.cluster.PartitionInfo("dlq.orders", partition); info.LogStartOffset < info.HighWatermark {
		offsets := kadm.Offsets{"dlq.orders": {partition: {Topic: "dlq.orders", Partition: partition, At: info.LogStartOffset + 1}}}
		_, err := kadm.NewClient(r.client).DeleteRecords(r.t.Context(), offsets)
		r.check(err)
	}
}

func (r *openRig) wantOpen(want map[string]int64) {
	r.t.Helper()
	if counted, inspected := r.counted(), r.inspected(); !maps.Equal(counted, want) || !maps.Equal(inspected, want) {
		r.t.Fatalf("the counter has %v, and the inspection %v; want %v", counted, inspected, want)
	}
}

func TestOpenLettersAreThoseOfARedrive(t *testing.T) {
	t.Parallel()
	groups := []string{"billing", "shipping"}
	for seed := range uint64(testenv.Rounds(12, 3)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := newOpenRig(t)
			random := rand.New(rand.NewPCG(seed, 0))
			for range 40 {
				group, offset := groups[random.IntN(2)], random.IntN(9)
				selection := []string{"group=" + group, fmt.Sprint("offset=", offset)}
				switch random.IntN(10) {
				case 0:
					r.redrive(false, selection...)
				case 1:
					r.discard("", selection...)
				case 2:
					r.accept(group, offset)
				case 3:
					r.deleteOldest(int32(offset % 3))
				case 4:
					put(t, r.client, r.letter(group, offset, letter.Unavailable))
				default:
					put(t, r.client, r.letter(group, offset, letter.Full))
				}
				if random.IntN(4) > 0 {
					continue
				}

				want := map[string]int64{}
				for _, group := range groups {
					for offset := range 9 { // one by one, because a redrive counts skipped letters, not their records
						result := r.redrive(true, "group="+group, fmt.Sprint("offset=", offset))
						if result.Redriven+result.Skipped.Letters() > 0 {
							want[group]++
							if len(r.inspect("state=open", "group="+group, fmt.Sprint("offset=", offset))) == 0 {
								t.Errorf("got %+v for offset %d of %s, which is not open", result, offset, group)
							}
						}
					}
				}
				r.wantOpen(want)
			}
		})
	}
}

func TestStates(t *testing.T) {
	r := newOpenRig(t)
	for offset := range 4 {
		put(t, r.client, r.letter("billing", offset, letter.Full))
	}
	put(t, r.client, r.letter("billing", 3, letter.Full), sourceRecordAt(0))
	r.wantOpen(map[string]int64{"billing": 4}) // there is no history yet

	r.redrive(false, "offset=0")
	r.discard(`refunded; see "T-1"`, "offset=1")
	r.accept("billing", 2)
	r.wantOpen(map[string]int64{"billing": 1})

	for offset, state := range []string{"replayed", "discarded", "accepted", "open"} {
		letters := r.inspect("state=" + state)
		if len(letters) == 0 || slices.ContainsFunc(letters, func(l Letter) bool { return l.SourceOffset != int64(offset) }) {
			t.Errorf("state=%s selects %+v, want offset %d", state, letters, offset)
		}
	}
	if got := r.inspect("state=replayed")[0].Copies; got != "orders/0/1" {
		t.Errorf("got the copy %q, want orders/0/1", got)
	}
	if got := r.inspect("state=discarded")[0].DiscardNote; got != `refunded; see "T-1"` {
		t.Errorf("got the note %q", got)
	}

	if result := r.redrive(false, "state=open"); result.Redriven != 1 {
		t.Errorf("got %+v, want the open one replayed", result)
	}
	r.wantOpen(map[string]int64{})
}

func TestReplayToAnotherTopicClosesOnlyItsGroups(t *testing.T) {
	r := newOpenRig(t)
	for offset := range 3 {
		put(t, r.client, r.letter("billing", offset, letter.Full), r.letter("mail", offset, letter.Full))
	}
	replay := func(to string, terms ...string) {
		_, err := Run(t.Context(), Options{Client: r.opts, Topic: "dlq.orders", To: to, Filter: r.filter(terms...)})
		r.check(err)
	}

	replay("retry", "offset=0", "group=mail")
	r.wantOpen(map[string]int64{"billing": 3, "mail": 2})
	replay("retry", "offset=1")
	r.wantOpen(map[string]int64{"billing": 2, "mail": 1})
	replay("", "offset=2", "group=mail") // every group reads the source topic
	r.wantOpen(map[string]int64{"billing": 1})
	replay("", "state=open")
	r.wantOpen(map[string]int64{})
}

func TestEachCopyIsFound(t *testing.T) {
	r := newOpenRig(t)
	_, err := kadm.NewClient(r.client).CreateTopic(t.Context(), 1, 1, nil, "narrow")
	r.check(err)
	var letters []*kgo.Record
	for _, offset := range rand.New(rand.NewPCG(1, 0)).Perm(2000)[:1500] {
		record := r.letter("billing", offset, letter.Full)
		record.Partition = 0
		letters = append(letters, record)
	}
	put(t, r.client, letters[:500]...)
	r.redrive(false)
	put(t, r.client, letters[500:]...)
	_, err = Run(t.Context(), Options{Client: r.opts, Topic: "dlq.orders", To: "narrow", Filter: r.filter("state=open")})
	r.check(err)
	isOtherKind := func(entry *kgo.Record) bool { return !strings.HasPrefix(string(entry.Key), "v1 copies ") }
	if entries := len(slices.DeleteFunc(all(t, r.opts, HistoryTopic), isOtherKind)); entries > 200 {
		t.Errorf("got %d entries for the copies of 1,500 replays, want few", entries)
	}

	values := map[string]string{}
	for _, record := range append(all(t, r.opts, "orders"), all(t, r.opts, "narrow")...) {
		values[fmt.Sprintf("%s/%d/%d", record.Topic, record.Partition, record.Offset)] = string(record.Value)
	}
	for _, l := range r.inspect() {
		if values[l.Copies] != fmt.Sprint(l.SourceOffset) {
			t.Fatalf("the copy of offset %d is said to be %q, which has %q", l.SourceOffset, l.Copies, values[l.Copies])
		}
	}
}

func TestCounterFollowsLettersOfOtherTools(t *testing.T) {
	r := newOpenRig(t)
	r.wantOpen(map[string]int64{})
	header := func(key, value string) kgo.RecordHeader { return kgo.RecordHeader{Key: key, Value: []byte(value)} }
	connect := &kgo.Record{Topic: "dlq.orders", Value: []byte("v"), Headers: []kgo.RecordHeader{
		header("__connect.errors.topic", "orders"), header("__connect.errors.partition", "0"), header("__connect.errors.offset", "8"),
	}}
	spring := &kgo.Record{Topic: "dlq.orders", Value: []byte("v"), Headers: []kgo.RecordHeader{
		header("kafka_dlt-original-topic", "orders"), header("kafka_dlt-original-partition", "\x00\x00\x00\x00"),
		header("kafka_dlt-original-offset", "\x00\x00\x00\x00\x00\x00\x00\x09"), header("kafka_dlt-original-consumer-group", "spring"),
	}}
	put(t, r.client, brokerLetter("billing", 0), r.letter("billing", 0, letter.Full), brokerLetter("billing", 3), connect, spring,
		&kgo.Record{Topic: "dlq.orders", Value: []byte("no dead letter")})
	r.wantOpen(map[string]int64{"billing": 2, "": 1, "spring": 1})

	r.redrive(false)
	r.wantOpen(map[string]int64{"billing": 1}) // without a payload
	r.discard("", "offset=3")
	r.wantOpen(map[string]int64{})
}

func TestCounterFindsNewTopicsAndForgetsDeletedOnes(t *testing.T) {
	r := newOpenRig(t)
	r.counter.Client = append(slices.Clone(r.opts), kgo.MetadataMinAge(10*time.Millisecond))
	r.counter.SelectsGroup = func(group string) bool { return group == "billing" }
	r.counted()

	admin := kadm.NewClient(r.client)
	_, err := admin.CreateTopic(t.Context(), 3, 1, nil, "dlq.later")
	r.check(err)
	for _, group := range []string{"billing", "not-selected"} {
		record := r.letter(group, 0, letter.Full)
		record.Topic = "dlq.later"
		put(t, r.client, record)
	}
	testkit.Eventually(t, "1 of billing", func() bool { return maps.Equal(r.counted(), map[string]int64{"billing": 1}) })

	before := r.fetched.Load()
	if r.counted(); r.fetched.Load() != before {
		t.Error("a count without new dead letters has fetched")
	}

	_, err = admin.DeleteTopic(t.Context(), "dlq.later")
	r.check(err)
	testkit.Eventually(t, "none after the deletion", func() bool {
		result, err := r.counter.Count(t.Context(), nil)
		return err == nil && len(result.Counts) == 1 && result.Counts[0].Open == 0
	})
}

func TestCounterAtItsLimitSaysSo(t *testing.T) {
	r := newOpenRig(t)
	_, err := kadm.NewClient(r.client).CreateTopic(t.Context(), 1, 1, nil, "dlq.second")
	r.check(err)
	second := r.letter("billing", 1, letter.Full)
	second.Topic = "dlq.second"
	second.Partition = 0
	put(t, r.client, r.letter("billing", 0, letter.Full), second)

	r.counter.MaxLetters = 1
	result, err := r.counter.Count(t.Context(), nil)
	if err != nil || !result.IsCut || len(result.Counts) != 1 || result.Counts[0].Open != 1 {
		t.Errorf("got %+v, %v; want it cut after 1", result, err)
	}
	if got := r.counted()["billing"]; got != 2 {
		t.Errorf("the next count has %d, want 2", got)
	}
}

func TestCounterNoticesThatAccessWasGranted(t *testing.T) {
	r := newOpenRig(t)
	var isGranted atomic.Bool
	r.cluster.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		topics := request.(*kmsg.MetadataRequest).Topics
		if isGranted.Load() || len(topics) != 1 || topics[0].Topic == nil || *topics[0].Topic != "dlq.new" {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.MetadataResponse)
		response.Topics = []kmsg.MetadataResponseTopic{{Topic: topics[0].Topic, ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return response, nil, true
	})
	wantDenied := func(when string, want int) {
		t.Helper()
		if result, err := r.counter.Count(t.Context(), []string{"dlq.new"}); err != nil || len(result.Denied) != want {
			t.Errorf("%s: got %+v, %v; want %d denied topics", when, result, err, want)
		}
	}

	wantDenied("without the ACL", 1)
	isGranted.Store(true)
	r.counter.follower.isHiddenSince = time.Now().Add(time.Hour)
	wantDenied("before the next check", 1)
	r.counter.follower.isHiddenSince = time.Now().Add(-accessCheckInterval)
	wantDenied("after the next check", 0)
}

func TestCounterWithoutTheHistoryGivesNoNumber(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.letter("billing", 0, letter.Full))
	r.cluster.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		topics := request.(*kmsg.MetadataRequest).Topics
		if len(topics) != 1 || topics[0].Topic == nil || *topics[0].Topic != HistoryTopic {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.MetadataResponse)
		response.Topics = []kmsg.MetadataResponseTopic{{Topic: topics[0].Topic, ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return response, nil, true
	})

	result, err := r.counter.Count(t.Context(), nil)
	if err == nil || !strings.Contains(err.Error(), HistoryTopic) || len(result.Counts) > 0 {
		t.Errorf("got %+v, %v; want no count, and the topic in the error", result, err)
	}
}

func TestLongHistoryOfOtherTopicsIsNotKept(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.letter("billing", 0, letter.Full), r.letter("billing", 1, letter.Full), r.letter("billing", 2, letter.Full))
	r.redrive(false, "offset=0")
	r.accept("billing", 1)
	var others []*kgo.Record
	for offset := range int64(minUnfilteredEntries) {
		entry := history.Entry{Kind: history.Replayed, Topic: "other", Target: "other", Offset: offset, Value: 1}
		others = append(others, entry.Record())
	}
	put(t, r.client, others...)

	r.wantOpen(map[string]int64{"billing": 1})
	if result := r.redrive(false); result.Redriven != 1 {
		t.Errorf("got %+v, want only the open one replayed", result)
	}
	inspector, err := NewInspectorForTopics(t.Context(), r.opts, []string{"dlq.orders"}, func(w string) { t.Error(w) })
	r.check(err)
	if kept := len(inspector.catalog.replays.index.states); kept > 10 {
		t.Errorf("the inspector keeps %d replays, want only those of orders", kept)
	}
}
