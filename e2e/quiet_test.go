//go:build quiet

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Rules judge a time only after so long, so the runs are scripts with fixed times.
const (
	busyTime  = 45 * time.Second
	quietTime = 45 * time.Second
)

var healthyRuns = map[string]func(*healthyRun){
	"steady": func(r *healthyRun) {
		r.startClient(r.startPod(), client.Java)
		r.produceFor(busyTime + quietTime)
	},
	"drained": func(r *healthyRun) {
		r.startMember(r.startPod(), "worker", acceptAll)
		r.produceFor(busyTime)
		r.sleep(quietTime)
	},
	"scaled-to-zero": func(r *healthyRun) {
		stop := r.startMember(r.startPod(), "worker", acceptAll)
		r.produceFor(busyTime)
		r.awaitDrain()
		stop()
		r.sleep(quietTime)
	},
	"bursts": func(r *healthyRun) {
		r.startMember(r.startPod(), "worker", acceptAll)
		r.produceFor(busyTime)
		for range 2 {
			r.sleep(25 * time.Second)
			r.produce(r.cluster.Client(), 600)
			r.produceFor(5 * time.Second)
		}
	},
	"rolling-deploy": func(r *healthyRun) {
		pods := []*healthyPod{r.startPod(), r.startPod()}
		stops := []func(){r.startMember(pods[0], "worker", acceptAll), r.startMember(pods[1], "worker", acceptAll)}
		var producing sync.WaitGroup
		defer producing.Wait()
		producing.Go(func() { r.produceFor(busyTime + quietTime) })
		for i, pod := range pods {
			r.sleep(25 * time.Second)
			r.startMember(r.startPod(), "worker", acceptAll)
			r.sleep(5 * time.Second)
			stops[i]()
			pod.stop()
		}
	},
	"threads-with-retries": func(r *healthyRun) {
		retriesSome := func(record *kgo.Record) kgo.AckStatus {
			if record.Offset%25 == 7 && record.DeliveryCount() == 1 {
				return kgo.AckRelease
			}
			return kgo.AckAccept
		}
		for range 2 {
			pod := r.startPod()
			for thread := range 3 {
				r.startMember(pod, fmt.Sprint("worker-", thread), retriesSome)
			}
		}
		r.produceFor(busyTime + quietTime)
	},
	"transactions": func(r *healthyRun) {
		r.startClient(r.startPod(), client.Python) // it does not acknowledge a marker that comes alone
		r.commitFor(busyTime, 0)
		r.sleep(quietTime)
	},
	"aborts-and-a-new-pod": func(r *healthyRun) {
		committed := map[string]string{"share.isolation.level": "read_committed"}
		noError(r.t, r.cluster.ShareGroup(r.t.Context(), r.name, committed))
		old := r.startPod()
		stop := r.startMember(old, "worker", acceptAll)
		r.commitFor(busyTime, 4)
		r.awaitDrain()
		stop()
		old.stop()

		r.startMember(r.startPod(), "worker", acceptAll)
		r.sleep(15 * time.Second)
		r.checkReport(replacedPodsLog, old.Audit, "--upstream", r.cluster.Bootstrap())
		r.commitFor(quietTime, 4)
	},
	"compacted": func(r *healthyRun) {
		r.compact()
		r.startMember(r.startPod(), "worker", acceptAll)
		r.produceFor(busyTime + quietTime)
	},
	"after-a-replay": func(r *healthyRun) {
		pod := r.startPod()
		stop := r.startMember(pod, "worker", func(record *kgo.Record) kgo.AckStatus {
			if record.Offset == 20 {
				return kgo.AckReject
			}
			return kgo.AckAccept
		})
		r.produceFor(busyTime)
		r.awaitDrain()
		stop()

		r.ackproxy("dlq", "redrive", "--bootstrap-server", r.cluster.Bootstrap(), "--topic", "dlq."+r.name)
		r.produced.Add(partitions)
		stop = r.startMember(pod, "worker", acceptAll)
		r.awaitDrain()
		stop()
		r.sleep(quietTime)
	},
}

// TestQuiet runs healthy queues side by side. At no time may "ackproxy report", the web UI of a proxy or the web UI of
// the fleet show a finding or a worrying note.
func TestQuiet(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	fleet := startFleetUI(t, c)
	var all sync.WaitGroup // unlike t.Parallel, this runs more of them than there are processors
	for name, script := range healthyRuns {
		all.Go(func() {
			t.Run(name, func(t *testing.T) { watchHealthyRun(t, c, fleet, "quiet-"+name, script) })
		})
	}
	all.Wait()
}

func acceptAll(*kgo.Record) kgo.AckStatus { return kgo.AckAccept }

// produce writes so many records to each partition.
func (r *healthyRun) produce(producer *kgo.Client, each int) {
	var records []*kgo.Record
	for i := range each * partitions {
		key := fmt.Append(nil, r.keys.Add(1))
		records = append(records, &kgo.Record{Topic: r.name, Partition: int32(i % partitions), Key: key, Value: key})
	}
	if err := producer.ProduceSync(r.t.Context(), records...).FirstErr(); err != nil {
		r.t.Error(err)
	}
	r.produced.Add(int64(len(records)))
}

func (r *healthyRun) produceFor(length time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); r.sleep(400 * time.Millisecond) {
		r.produce(r.cluster.Client(), 1)
	}
}

// commitFor produces in transactions. It aborts every nth, but not the last, and none if n is 0.
func (r *healthyRun) commitFor(length time.Duration, n int) {
	producer, err := r.cluster.NewClient(kgo.TransactionalID(r.name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	noError(r.t, err)
	defer producer.Close()

	end := time.Now().Add(length)
	for i, commits := 1, true; time.Now().Before(end) || !commits; i++ {
		commits = n == 0 || i%n != 0
		noError(r.t, producer.BeginTransaction())
		r.produce(producer, 2)
		noError(r.t, producer.EndTransaction(r.t.Context(), kgo.TransactionEndTry(commits)))
		if !commits {
			r.produced.Add(-2 * partitions)
		}
		r.sleep(600 * time.Millisecond)
	}
}

// compact fills the topic, and waits until the broker has removed records from the middle of each partition.
func (r *healthyRun) compact() {
	ctx := r.t.Context()
	r.configureTopic("cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0.01")
	defer r.configureTopic("segment.ms=3600000") // a new segment each second slows the broker down

	const batches, batchSize = 10, 10
	for batch := range batches {
		if batch >= 3 && batch < 7 { // each of these replaces the batch before it
			r.keys.Add(-batchSize * partitions)
			r.produced.Add(-batchSize * partitions)
		}
		r.produce(r.cluster.Client(), batchSize)
	}
	r.sleep(2 * time.Second)
	r.produce(r.cluster.Client(), 1) // closes the segment

	testkit.Within(r.t, 2*time.Minute, "the compaction", func() bool {
		reader, err := r.cluster.NewClient(kgo.ConsumeTopics(r.name))
		noError(r.t, err)
		defer reader.Close()
		reading, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var records int64
		for reading.Err() == nil {
			records += int64(reader.PollFetches(reading).NumRecords())
		}
		return records == r.produced.Load()
	})
}

func (r *healthyRun) configureTopic(settings ...string) {
	var changes []kadm.AlterConfig
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	_, err := r.cluster.Admin().AlterTopicConfigs(r.t.Context(), changes, r.name)
	noError(r.t, err)
}
