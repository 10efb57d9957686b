//go:build simulation

package redrive

import (
	"context"
	"flag"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

var simulatedDays = flag.Int("days", 365, "number of days for TestJobsFinishOnceAndStorageStaysBounded")

const (
	simulationTick  = 20 * time.Minute
	jobsPerTick     = 2
	simulatedRounds = 6
	sourceRetention = 2 * day
)

// jobQueue plays a group behind a proxy, and the retention of its topic. It polls as seldom as its schedulers do, and
// holds no election, because heartbeats would take hours in a year.
type jobQueue struct {
	*virtualRig
	*pretendedGroup
	random *rand.Rand
	reader *kafkaread.Client

	providerUpAt  time.Time
	pastEnds      [][3]int64 // by tick
	jobs          int
	finished      map[string]int
	lastLetters   map[string]int
	roundsFailed  int
	stopScheduler func()
}

func TestJobsFinishOnceAndStorageStaysBounded(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		q := newJobQueue(r)
		var mostLetters, mostEntries int
		for today := range *simulatedDays {
			for range day / simulationTick {
				q.disturb()
				q.produce()
				q.work()
				time.Sleep(simulationTick)
			}
			mostLetters = max(mostLetters, q.countScheduledRecords())
			if today%30 == 29 || today == *simulatedDays-1 {
				mostEntries = max(mostEntries, q.countHistoryKeys())
			}
		}

		q.isStopped.Store(false)
		q.restartScheduler(0)
		for range 11 * day / simulationTick {
			q.work()
			time.Sleep(simulationTick)
		}
		q.stopScheduler()
		q.checkJobs()

		letters, entries := q.countScheduledRecords(), q.countHistoryKeys()
		r.t.Logf("%d days, %d jobs, %d rounds, %d open; at most %d scheduled records and %d history keys; at the end %d and %d",
			*simulatedDays, q.jobs, q.roundsFailed, len(q.lastLetters), mostLetters, mostEntries, letters, entries)
		const ticksPerDay = int(day / simulationTick)
		if letters > 0 || entries > 1 || mostLetters > 3*ticksPerDay*jobsPerTick || mostEntries > 30*ticksPerDay*jobsPerTick {
			r.t.Error("want no more than a few days of rounds stored, and nothing of them at the end")
		}
	})
}

func newJobQueue(r *virtualRig) *jobQueue {
	q := &jobQueue{virtualRig: r, random: rand.New(rand.NewPCG(1, 2)), finished: map[string]int{}, lastLetters: map[string]int{}}
	q.pretendedGroup = r.pretendGroup()
	var err error
	q.reader, err = kafkaread.NewClient(r.opts)
	r.check(err)
	r.t.Cleanup(q.reader.Close)
	r.check(r.cluster.DeleteTopic("dlq.orders"))
	for _, topic := range []string{"dlq.orders", scheduledTopic} {
		r.check(r.cluster.CreateTopic(topic, 3, map[string]string{"retention.ms": "-1"}))
	}

	r.createLastingHistory()

	q.stopScheduler = func() {}
	q.restartScheduler(0)
	r.t.Cleanup(func() { q.stopScheduler() })
	return q
}

// restartScheduler starts one whose network breaks for a minute after so many writes, or never for 0.
func (q *jobQueue) restartScheduler(writes int) {
	q.stopScheduler()
	o := q.schedulerOptions("orders")
	o.pollInterval = simulationTick
	o.Client = (&link{rig: q.virtualRig, breaksAt: func(request []byte) time.Duration {
		if !isRequest(request, kmsg.Produce) && !isRequest(request, kmsg.EndTxn) && !isRequest(request, kmsg.DeleteRecords) {
			return 0
		}
		if writes--; writes != 0 {
			return 0
		}
		return time.Minute
	}}).options()

	ctx, cancel := context.WithCancel(q.t.Context())
	log := schedulerLog{Log: notices.NewLog(nil, nil), limiter: notices.NewLimiter(time.Now)}
	var running sync.WaitGroup
	running.Go(func() { keepSendingRounds(ctx, o, log) })
	running.Go(func() { keepTrimmingHistory(ctx, o, log) })
	q.stopScheduler = func() {
		cancel()
		running.Wait()
	}
}

func (q *jobQueue) disturb() {
	q.isStopped.Store(q.random.IntN(200) == 0)
	switch n := q.random.IntN(150); {
	case n < 2:
		q.providerUpAt = time.Now().Add(time.Duration(1+q.random.IntN(8)) * time.Hour)
	case n < 3:
		q.stopScheduler()
	case n < 15:
		q.restartScheduler(1 + q.random.IntN(12))
	}
}

func (q *jobQueue) produce() {
	for range jobsPerTick {
		put(q.t, q.client, &kgo.Record{Topic: "orders", Partition: int32(q.jobs % 3), Value: []byte(strconv.Itoa(q.jobs))})
		q.jobs++
	}
}

func (q *jobQueue) work() {
	if q.isStopped.Load() {
		return
	}
	spans, err := listSpans(q.t.Context(), q.reader, "orders")
	q.check(err)

	var ends [3]int64
	for at, s := range spans {
		s.next = q.next[at.partition].Swap(s.end)
		ends[at.partition] = s.end
	}
	q.check(spans.forEachRemainingRecord(q.t.Context(), q.reader, q.run, nil))

	q.pastEnds = append(q.pastEnds, ends)
	if len(q.pastEnds) > int(sourceRetention/simulationTick) {
		for partition, end := range q.pastEnds[0] {
			q.check(q.cluster.DeleteRecords("orders", int32(partition), end))
		}
		q.pastEnds = q.pastEnds[1:]
	}
}

func isPoison(job string) bool { return job[len(job)-1] == '0' && job[0] == '7' }

func (q *jobQueue) run(record *kgo.Record) error {
	job := string(record.Value)
	if !isPoison(job) && time.Now().After(q.providerUpAt) && q.random.IntN(10) > 0 {
		q.finished[job]++
		return nil
	}

	_, headers, _ := parseDeadLetterHeaders(record)
	retry := &letter.Retry{}
	retry.Rounds, retry.Job = letter.PastRounds(headers, "billing", "orders")
	topic := "dlq.orders"
	if retry.Rounds < simulatedRounds {
		retry.Due = time.Now().Add(min(simulationTick<<retry.Rounds, 6*time.Hour))
		topic = scheduledTopic
		q.roundsFailed++
	} else {
		q.lastLetters[job]++
	}

	for range 1 + q.random.IntN(10)/9 { // a spool can write it twice
		deadLetter := dead(int(record.Offset), func(l *letter.Letter) {
			l.TopicID = codec.UUID(q.cluster.TopicInfo("orders").TopicID)
			l.Partition, l.Time, l.Retry = record.Partition, time.Now(), retry
			l.Source = &policy.Record{Value: record.Value, Headers: headers}
		})
		deadLetter.Topic = topic
		put(q.t, q.client, deadLetter)
	}
	return nil
}

func (q *jobQueue) checkJobs() {
	for n := range q.jobs {
		job := strconv.Itoa(n)
		if q.finished[job]+q.lastLetters[job] != 1 {
			q.t.Errorf("job %s has finished %d times, and has %d last letters", job, q.finished[job], q.lastLetters[job])
		}
	}
	if counts := q.recordCounts(); counts.Open != len(q.lastLetters) || counts.Failed != counts.Open || counts.Open == 0 {
		q.t.Errorf("got %+v, want only the %d jobs that have used up their rounds", counts, len(q.lastLetters))
	}
}

func (q *jobQueue) countScheduledRecords() (count int) {
	for _, partition := range q.cluster.PartitionInfos(scheduledTopic) {
		count += int(partition.HighWatermark - partition.LogStartOffset)
	}
	return count
}

// countHistoryKeys returns what compaction would leave.
func (q *jobQueue) countHistoryKeys() int {
	spans, err := listSpans(q.t.Context(), q.reader, history.Topic)
	q.check(err)
	keys := map[string]bool{}
	q.check(spans.forEachRemainingRecord(q.t.Context(), q.reader, func(record *kgo.Record) error {
		keys[string(record.Key)] = true
		if record.Value == nil {
			delete(keys, string(record.Key))
		}
		return nil
	}, nil))
	return len(keys)
}
