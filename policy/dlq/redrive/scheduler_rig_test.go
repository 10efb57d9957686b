package redrive

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

var scheduledTopic = dlqname.Scheduled("dlq.orders")

// routeTo routes the group billing, as retry.to does.
func routeTo(target string, ignoredGroups ...string) FindRoute {
	return func(group, topic, _ string) (Route, bool) {
		route := Route{DLQTopic: "dlq.orders", Group: group, SourceTopic: "orders", Target: target, IgnoredGroups: ignoredGroups}
		if topic == "payroll" {
			route = Route{DLQTopic: "dlq.payroll", Group: group, SourceTopic: topic, Target: topic}
		}
		return route, group == "billing" && (topic == "orders" || topic == target || topic == "payroll")
	}
}

func (r *virtualRig) schedulerOptions(target string) SchedulerOptions {
	return SchedulerOptions{
		Client:        r.opts,
		Name:          "test",
		FindRoute:     routeTo(target),
		IsDLQTopic:    dlqname.Default.Matches,
		ShortestDelay: 15 * time.Second,
		NewTopics:     &NewTopics{},
	}
}

func (r *virtualRig) startScheduler(o SchedulerOptions) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := RunScheduler(ctx, o); err != nil {
			r.t.Error(err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

// scheduled returns the dead letter of a job that is due after a delay.
func (r *virtualRig) scheduled(offset int, delay time.Duration, changes ...func(*letter.Letter)) *kgo.Record {
	if r.cluster.TopicInfo(scheduledTopic) == nil {
		r.check(r.cluster.CreateTopic(scheduledTopic, 3, nil))
	}

	record := dead(offset, func(l *letter.Letter) {
		l.TopicID = codec.UUID(r.cluster.TopicInfo("orders").TopicID)
		l.Reason = letter.ReleaseAtLimit
		l.DeliveryCount = 5
		l.Time = time.Now()
		l.Retry = &letter.Retry{Due: l.Time.Add(delay)}
		for _, change := range changes {
			change(l)
		}
	})
	record.Topic = scheduledTopic
	record.Headers = append(record.Headers, kgo.RecordHeader{Key: letter.HeaderVersion, Value: []byte("2")})
	return record
}

func (r *virtualRig) schedule(first, count int, delay time.Duration, changes ...func(*letter.Letter)) {
	var records []*kgo.Record
	for i := range count {
		records = append(records, r.scheduled(first+i, delay, changes...))
	}
	put(r.t, r.client, records...)
}

// brokerLetterIn is what Kafka's own DLQ writes for a record of orders.
func brokerLetterIn(dlqTopic string, offset int) *kgo.Record {
	record := &kgo.Record{Topic: dlqTopic}
	for _, header := range []string{"topic=orders", "partition=" + strconv.Itoa(offset%3), "offset=" + strconv.Itoa(offset), "group=billing"} {
		key, value, _ := strings.Cut(header, "=")
		record.Headers = append(record.Headers, kgo.RecordHeader{Key: "__dlq.errors." + key, Value: []byte(value)})
	}
	return record
}

func asNote(reason letter.Reason) func(*letter.Letter) {
	return func(l *letter.Letter) { l.Reason, l.Payload, l.Source = reason, letter.Omitted, nil }
}

func (r *virtualRig) letters(topic string, terms ...string) (letters []Letter) {
	inspector, err := NewInspector(r.t.Context(), r.opts, func(string) {})
	r.check(err)
	o := ReadOptions{Client: r.opts, Topics: []string{topic}, Filter: r.options(terms...).Filter}
	r.check(inspector.Read(r.t.Context(), o, func(l *Letter, _ *kgo.Record, _ bool) { letters = append(letters, *l) }))
	return letters
}

func (r *virtualRig) recordCounts() (counts RecordCounts) {
	var summary Summary
	for _, l := range r.letters("dlq.orders") {
		summary.Add(l, true)
	}
	for _, row := range summary.Rows() {
		counts.Add(row.Records)
	}
	return counts
}

// wantOpen fails unless all dead letters are open for a cause.
func (r *virtualRig) wantOpen(count int, cause string, awaitsGroup bool) {
	r.t.Helper()
	letters := r.letters("dlq.orders")
	for _, l := range letters {
		if !l.IsOpen() || !strings.Contains(l.NoRetry, cause) || l.AwaitsGroup != awaitsGroup {
			r.t.Fatalf("got the state %s, %q, %v; want open, %q, %v", l.State, l.NoRetry, l.AwaitsGroup, cause, awaitsGroup)
		}
	}
	if len(letters) != count {
		r.t.Fatalf("got %d dead letters, want %d", len(letters), count)
	}
}

func (r *virtualRig) wantArrived(topic string, count int) {
	r.t.Helper()
	if got := len(r.arrived(topic)); got != count {
		r.t.Fatalf("%s has %d records, want %d", topic, got, count)
	}
}

func (r *virtualRig) newCounter() func() OpenCount {
	counter := &OpenCounter{Client: r.opts, IsDLQTopic: dlqname.Default.Matches}
	r.t.Cleanup(counter.Close)
	return func() OpenCount {
		r.t.Helper()
		counts, err := counter.Count(r.t.Context(), nil)
		if err != nil || len(counts.Counts) != 1 {
			r.t.Fatalf("got %+v, %v; want one count", counts, err)
		}
		return counts.Counts[0]
	}
}

const day = 24 * time.Hour

// pretendedGroup has 100 members, and at first no lag. Unlike a worker, it sends no heartbeats and no fetches.
type pretendedGroup struct {
	isStopped atomic.Bool
	next      [3]atomic.Int64 // its start offsets
	lag       atomic.Int64    // in each partition
}

func (r *virtualRig) pretendGroup() *pretendedGroup {
	group := &pretendedGroup{}
	r.cluster.ControlKey(kmsg.ShareGroupDescribe.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		response := request.ResponseKind().(*kmsg.ShareGroupDescribeResponse)
		response.Groups = []kmsg.ShareGroupDescribeResponseGroup{{GroupID: "billing"}}
		if !group.isStopped.Load() {
			member := kmsg.ShareGroupDescribeResponseGroupMember{SubscribedTopicNames: []string{"orders", "retry"}}
			response.Groups[0].Members = slices.Repeat([]kmsg.ShareGroupDescribeResponseGroupMember{member}, 100)
		}
		return response, nil, true
	})
	r.cluster.ControlKey(kmsg.DescribeShareGroupOffsets.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: "orders"}
		for partition := range int32(3) {
			topic.Partitions = append(topic.Partitions,
				kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{
					Partition: partition, StartOffset: group.next[partition].Load(), Lag: group.lag.Load(),
				})
		}
		response := request.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
		response.Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{
			{GroupID: "billing", Topics: []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{topic}},
		}
		return response, nil, true
	})

	return group
}

// createLastingHistory is for tests of more than a week, after which kfake deletes even from a compacted topic.
func (r *virtualRig) createLastingHistory() {
	r.check(r.cluster.CreateTopic(HistoryTopic, 1, map[string]string{"cleanup.policy": "compact", "retention.ms": "-1"}))
}
