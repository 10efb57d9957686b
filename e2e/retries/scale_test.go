//go:build linux && frameworks

package retries

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// queue is a topic with a group whose one member accepts each job at once, and with a scheduler of its own.
type queue struct {
	*rig
	name    string
	topicID codec.UUID
	letters int

	mu       sync.Mutex
	lateness []time.Duration
	runs     map[string]int
}

func BenchmarkScheduler(b *testing.B) {
	cluster := newRig(b, kafka.Options{Nodes: 1, Patience: time.Minute})
	run := func(name string, size int, measure func(b *testing.B, q *queue, size int)) {
		b.Run(fmt.Sprint(name, "/", size), func(b *testing.B) {
			r := *cluster
			r.TB = b
			measure(b, newQueue(&r, fmt.Sprint(name, size)), size)
			b.ReportMetric(0, "ns/op")
		})
	}

	for _, tenths := range []int{1, 10} {
		run("lateness", 100*tenths, measureLateness)
		run("burst", 10_000*tenths, measureBurst)
		run("waiting", 100_000*tenths, measureWaiting)
	}
}

// measureLateness spreads the due times over a minute.
func measureLateness(b *testing.B, q *queue, size int) {
	q.startScheduler()
	first := time.Now().Add(15 * time.Second)
	q.schedule(size, func(n int) time.Time { return first.Add(time.Minute * time.Duration(n) / time.Duration(size)) })

	lateness := q.awaitRuns(size)
	b.ReportMetric(float64(lateness[size/2].Milliseconds()), "median-ms")
	b.ReportMetric(float64(lateness[size*99/100-1].Milliseconds()), "p99-ms")
}

func measureBurst(b *testing.B, q *queue, size int) {
	due := time.Now()
	q.schedule(size, func(int) time.Time { return due })

	startedAt := time.Now()
	scheduler := q.startScheduler()
	q.awaitRuns(size)
	b.ReportMetric(time.Since(startedAt).Seconds(), "s")
	b.ReportMetric(peakMiB(scheduler), "peak-MiB")
}

// measureWaiting takes the arrival of the last letter, which alone is due, for the end of the start-up.
func measureWaiting(b *testing.B, q *queue, size int) {
	q.schedule(size, func(n int) time.Time { return time.Now().Add(time.Hour + time.Duration(n%18_000)*time.Second) })
	q.schedule(1, func(int) time.Time { return time.Now() })

	startedAt := time.Now()
	scheduler := q.startScheduler()
	q.awaitRuns(1)
	b.ReportMetric(time.Since(startedAt).Seconds(), "start-s")

	time.Sleep(10 * time.Second)
	before := cpuTime(scheduler)
	time.Sleep(time.Minute)
	b.ReportMetric(100*(cpuTime(scheduler)-before).Minutes(), "idle-CPU-%")
	b.ReportMetric(peakMiB(scheduler), "peak-MiB")
}

func newQueue(r *rig, name string) *queue {
	q := &queue{rig: r, name: name, runs: map[string]int{}}
	id, err := r.cluster.CreateTopic(r.Context(), name, partitions)
	r.must(err)
	q.topicID = codec.UUID(id)
	_, err = r.cluster.CreateTopic(r.Context(), dlqname.Scheduled("dlq."+name), 1)
	r.must(err)
	r.must(r.cluster.ShareGroup(r.Context(), name, map[string]string{"share.record.lock.duration.ms": "30000"}))

	member, err := r.cluster.NewClient(kgo.ShareGroup(name), kgo.ConsumeTopics(name), kgo.FetchMaxWait(500*time.Millisecond))
	r.must(err)
	var working sync.WaitGroup
	working.Go(func() { q.work(r.Context(), member) })
	r.Cleanup(func() {
		working.Wait()
		member.Close()
	})

	for partition := range int32(partitions) { // a group has finished jobs before any fails
		first := &kgo.Record{Topic: name, Partition: partition}
		r.must(r.cluster.Client().ProduceSync(r.Context(), first).FirstErr())
	}
	testkit.Eventually(r.TB, "the first jobs", func() bool {
		lag, err := r.cluster.ShareLag(r.Context(), name, name, partitions)
		return err == nil && lag == 0
	})
	return q
}

func (q *queue) work(ctx context.Context, member *kgo.Client) {
	for ctx.Err() == nil {
		for _, record := range member.PollFetches(ctx).Records() {
			record.Ack(kgo.AckAccept)
			if record.Key == nil {
				continue
			}
			dueMs, _ := strconv.ParseInt(string(record.Headers[0].Value), 10, 64)
			q.mu.Lock()
			q.lateness = append(q.lateness, time.Since(time.UnixMilli(dueMs)))
			q.runs[string(record.Key)]++
			q.mu.Unlock()
		}
	}
}

// awaitRuns returns how late the jobs have run, sorted. Each must have run once.
func (q *queue) awaitRuns(jobs int) []time.Duration {
	testkit.Within(q.TB, 20*time.Minute, "all rounds", func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		return len(q.runs) >= jobs
	})

	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lateness) != jobs {
		q.Fatalf("%d jobs ran %d times", jobs, len(q.lateness))
	}
	return slices.Sorted(slices.Values(q.lateness))
}

// schedule writes the letters of jobs of 200 bytes, as a proxy does.
func (q *queue) schedule(count int, due func(n int) time.Time) {
	for n := range count {
		q.letters++
		job := &policy.Record{Key: []byte(strconv.Itoa(q.letters)), Value: make([]byte, 200)}
		rand.Read(job.Value)
		job.Headers = []policy.RecordHeader{{Key: "due", Value: strconv.AppendInt(nil, due(n).UnixMilli(), 10)}}

		failure := letter.Letter{
			Group: q.name, Topic: q.name, TopicID: q.topicID, Partition: int32(n % partitions), Offset: int64(1e9 + q.letters),
			Member: "member", DeliveryCount: 5, Reason: letter.ReleaseAtLimit, Message: letter.MessageAtLimit, Time: time.Now(),
			Payload: letter.Full, Source: job, Retry: &letter.Retry{Due: due(n)},
		}
		scheduled := (&letter.Record{Topic: "dlq." + q.name, Headers: failure.Headers(letter.KIP1191)}).InScheduledTopic()
		record := &kgo.Record{Topic: scheduled.Topic, Key: job.Key, Value: job.Value}
		for _, header := range scheduled.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader(header))
		}
		q.cluster.Client().Produce(q.Context(), record, nil) // awaitRuns would miss it
	}
	q.must(q.cluster.Client().Flush(q.Context()))
}

func (q *queue) startScheduler() process {
	config := q.writeFile(q.name+".yaml", fmt.Sprintf("upstream: {bootstrap: [%s]}\npolicies: [{name: dlq, builtin: dlq, "+
		"config: {allowed_prefix: dlq.%s, topic: dlq.%[2]s, retry: {to: source}}}]", q.cluster.Bootstrap(), q.name))
	return q.start(q.name, q.program, "dlq", "scheduler", "-c", config)
}

func peakMiB(p process) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	kib, _ := strconv.ParseFloat(strings.Fields(rest)[0], 64)
	return kib / 1024
}

func cpuTime(p process) (used time.Duration) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID()))
	for _, field := range strings.Fields(string(stat[bytes.LastIndexByte(stat, ')'):]))[12:14] { // user and system
		ticks, _ := strconv.Atoi(field)
		used += time.Duration(ticks) * 10 * time.Millisecond
	}
	return used
}
