package redrive

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// worker is a member of a share group. It takes all waiting records at once, as Kafka's consumer does.
type worker struct {
	jobs, largestBatch atomic.Int64
	isPaused           atomic.Bool
}

func (r *virtualRig) startWorker(timePerJob time.Duration) *worker {
	return r.startWorkerOf("billing", timePerJob, "orders")
}

func (r *virtualRig) startWorkerOf(group string, timePerJob time.Duration, topics ...string) *worker {
	r.cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	client := r.newClient(kgo.ShareGroup(group), kgo.ConsumeTopics(topics...), kgo.FetchMaxWait(100*time.Millisecond))
	w := &worker{}
	var running sync.WaitGroup
	r.t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := r.t.Context(); ctx.Err() == nil; {
			records := client.PollFetches(ctx).Records()
			for w.isPaused.Load() && ctx.Err() == nil {
				time.Sleep(time.Second)
			}
			w.largestBatch.Store(max(w.largestBatch.Load(), int64(len(records))))
			for _, record := range records {
				time.Sleep(timePerJob)
				w.jobs.Add(1)
				record.Ack(kgo.AckAccept)
			}
			_ = client.FlushAcks(ctx) // a failure shows as a repeated job
		}
	})
	time.Sleep(10 * time.Second)
	return w
}

func TestOverlappingRunsKeepThePaceOfASlowGroup(t *testing.T) {
	for name, runs := range map[string]int{"one": 1, "eight": 8} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				const jobs = 90
				r.putLetters(0, jobs, 1)
				w := r.startWorker(time.Second)

				startedAt := time.Now()
				var running sync.WaitGroup
				for run := range runs {
					running.Go(func() {
						o := r.options()
						if run > 4 { // runs with other filters take no more room
							o = r.options("partition=" + strconv.Itoa(run-5))
						}
						if result, err := Run(r.t.Context(), o); err != nil || len(result.Unpaced) > 0 {
							r.t.Errorf("got %+v, %v; want a paced run", result, err)
						}
					})
					time.Sleep(time.Second)
				}
				running.Wait()
				took := time.Since(startedAt)

				time.Sleep(time.Minute)
				if w.jobs.Load() != jobs || w.largestBatch.Load() > 10 || took > 2*jobs*time.Second {
					r.t.Errorf("%d jobs ran in batches of up to %d, and the runs took %s", w.jobs.Load(), w.largestBatch.Load(), took)
				}
			})
		})
	}
}

func TestFastGroupGetsLargeBatches(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 2000, 1)
		r.startWorker(time.Millisecond)

		startedAt := time.Now()
		if result := r.replay(r.options(), 2000); time.Since(startedAt) > 15*time.Second || len(result.Unpaced) > 0 {
			r.t.Errorf("the run took %s: %+v", time.Since(startedAt), result)
		}
	})
}

func TestGroupThatCannotSetThePaceGetsAllRecords(t *testing.T) {
	for name, c := range map[string]struct {
		prepare                   func(r *virtualRig)
		inPreview, cause          string
		sentBeforeTheAnnouncement int64
	}{
		"stopped": {prepare: func(*virtualRig) {}, inPreview: "stopped", cause: "stopped"},
		"unreadable": {inPreview: "unreadable", cause: "unreadable", prepare: func(r *virtualRig) {
			r.startWorker(time.Second)
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ShareGroupDescribe}, Err: kerr.GroupAuthorizationFailed, Count: -1})
		}},
		"paused": {cause: "behind", sentBeforeTheAnnouncement: 1, prepare: func(r *virtualRig) {
			r.startWorker(time.Second).isPaused.Store(true)
		}},
		"far behind": {inPreview: "behind", cause: "behind", prepare: func(r *virtualRig) {
			r.startWorker(time.Second)
			for range 2000 {
				r.client.Produce(r.t.Context(), &kgo.Record{Topic: "orders"}, nil)
			}
			time.Sleep(90 * time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.putLetters(0, 50, 1)
				c.prepare(r)

				o := r.options()
				o.DryRun = true
				if got := r.replay(o, 50).Unpaced["billing"]; got != c.inPreview {
					r.t.Errorf("the preview: got %q, want %q", got, c.inPreview)
				}

				calls := 0
				o.DryRun = false
				o.Unpaced = func(groups map[string]string, records int64) {
					calls++
					if !maps.Equal(groups, map[string]string{"billing": c.cause}) || records != 50-c.sentBeforeTheAnnouncement {
						r.t.Errorf("got %v with %d records to come", groups, records)
					}
				}
				if r.replay(o, 50); calls != 1 {
					r.t.Errorf("the user was told %d times, want once", calls)
				}
			})
		})
	}
}

func TestRateReplacesPacing(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 100, 1)
		r.startWorker(10 * time.Second)

		o := r.options()
		o.Rate = 20
		startedAt := time.Now()
		result := r.replay(o, 100)
		if took := time.Since(startedAt); took < 4*time.Second || took > 8*time.Second || len(result.Unpaced) > 0 {
			r.t.Errorf("the run took %s, want about 5s: %+v", took, result)
		}
	})
}

func TestGroupWithAStandingBacklogGetsItsRecordsInFewRounds(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 200, 1)
		r.startWorker(90 * time.Millisecond)
		var producing sync.WaitGroup
		r.t.Cleanup(producing.Wait)
		producing.Go(func() {
			for n := 0; r.t.Context().Err() == nil; n++ {
				r.client.Produce(r.t.Context(), &kgo.Record{Topic: "orders", Partition: int32(n % 3)}, nil)
				if n > 150 {
					time.Sleep(100 * time.Millisecond)
				}
			}
		})
		time.Sleep(20 * time.Second)

		startedAt := time.Now()
		if result := r.replay(r.options(), 200); time.Since(startedAt) > 2*time.Minute || len(result.Unpaced) > 0 {
			r.t.Errorf("the run took %s: %+v", time.Since(startedAt), result)
		}
	})
}

func (r *virtualRig) putLettersOfRetry(group string, count int) {
	for offset := range count {
		put(r.t, r.client, dead(offset, func(l *letter.Letter) { l.Topic, l.Group = "retry", group }))
	}
}

func TestSlowGroupDoesNotHoldUpAnother(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 40, 1)
		r.putLettersOfRetry("mail", 10)
		r.startWorker(2 * time.Second)
		fast := r.startWorkerOf("mail", time.Millisecond, "retry")

		var early atomic.Int64
		time.AfterFunc(10*time.Second, func() { early.Store(fast.jobs.Load()) })
		if r.replay(r.options(), 50); early.Load() != 10 {
			r.t.Errorf("the fast group has finished %d of 10 jobs after 10 s", early.Load())
		}
	})
}

func TestPausedGroupIsAwaitedOnceForAllItsTopics(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 5, 1)
		r.putLettersOfRetry("billing", 5)
		r.startWorkerOf("billing", time.Second, "orders", "retry").isPaused.Store(true)

		startedAt := time.Now()
		if r.replay(r.options(), 10); time.Since(startedAt) > 70*time.Second {
			r.t.Errorf("the run took %s, want two lock durations", time.Since(startedAt))
		}
	})
}
