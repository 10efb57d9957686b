package e2e

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// firstFailedOffset is beyond all copies, so that no dead letter seems to belong to a replayed record.
const firstFailedOffset = 1 << 30

// redriveRig is a target topic that gets only the copies of redrives. It writes their dead letters without a proxy.
type redriveRig struct {
	*testing.T
	ctx     context.Context
	cluster *kafka.Cluster
	program string
	brokers string // for the program
	topic   string
	topicID [16]byte
	jobs    atomic.Int64 // that have failed so far
}

func newRedriveRig(t *testing.T, c *kafka.Cluster) *redriveRig {
	program, err := gateway.PlainProgram()
	noError(t, err)

	r := &redriveRig{T: t, ctx: within(t, 30*time.Minute), cluster: c, program: program, brokers: c.Bootstrap()}
	r.topic = strings.ReplaceAll(t.Name(), "/", "-")
	r.topicID, err = c.CreateTopic(r.ctx, r.topic, partitions)
	noError(t, err)
	return r
}

// createDLQ returns a new dead-letter topic for the target.
func (r *redriveRig) createDLQ(name string) string {
	dlq := "dlq." + r.topic + "." + name
	_, err := r.cluster.CreateTopic(r.ctx, dlq, 1)
	noError(r, err)
	return dlq
}

// jobPrefix begins the key of each job in a dead-letter topic.
func jobPrefix(dlq string) string { return "job of " + dlq + " #" }

// failJobs writes the dead letters of further jobs.
func (r *redriveRig) failJobs(dlq, group string, count int) {
	var records []*kgo.Record
	for range count {
		job := r.jobs.Add(1)
		dead := letter.Letter{
			Group: group, Topic: r.topic, TopicID: r.topicID, Partition: int32(job % partitions), Offset: firstFailedOffset + job,
			Reason: letter.ClientReject, Payload: letter.Full, Time: time.Now(), Source: &policy.Record{},
		}
		record := &kgo.Record{Topic: dlq, Key: fmt.Append(nil, jobPrefix(dlq), job), Value: []byte("payload")}
		for _, header := range dead.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(header))
		}
		records = append(records, record)
	}
	noError(r, r.cluster.Client().ProduceSync(r.ctx, records...).FirstErr())
}

// redriveRun is one process of ackproxy dlq redrive.
type redriveRun struct {
	*kafka.Process
	log string
}

func (r *redriveRig) startRedrive(dlq string, flags ...string) redriveRun {
	out, err := os.CreateTemp(r.TempDir(), "redrive-*.log")
	noError(r, err)
	defer out.Close()

	args := append([]string{"dlq", "redrive", "--bootstrap", r.brokers, "--topic", dlq}, flags...)
	process, err := kafka.Start(r.program, args, kafka.ProcessOptions{Output: out})
	noError(r, err)
	r.Cleanup(func() { noError(r, process.Kill()) })
	return redriveRun{Process: process, log: out.Name()}
}

func (run redriveRun) output() string { return kafka.Tail(run.log, 30) }

// awaitSuccess returns the run's output.
func (r *redriveRig) awaitSuccess(run redriveRun) string {
	r.Helper()
	if err := run.Wait(r.ctx); err != nil {
		r.Errorf("a redrive has failed: %v\n%s", err, run.output())
	}
	return run.output()
}

// checkLog checks that the target has one copy of each job, and nothing else. It returns the jobs by their places.
func (r *redriveRig) checkLog() map[client.Record]string {
	records, err := deadletter.Read(r.ctx, r.cluster.Bootstrap(), r.topic)
	noError(r, err)
	ends, err := r.cluster.Admin().ListEndOffsets(r.ctx, r.topic)
	noError(r, err)
	noError(r, ends.Error())

	jobs := map[client.Record]string{}
	firstCopies := map[string]*kgo.Record{}
	for _, record := range records {
		job := string(record.Key)
		jobs[client.Record{Partition: record.Partition, Offset: record.Offset}] = job
		if first := firstCopies[job]; first != nil {
			r.Errorf("%s is in partition %d at %d from producer %d, and at %d from producer %d",
				job, record.Partition, first.Offset, first.ProducerID, record.Offset, record.ProducerID)
			continue
		}
		firstCopies[job] = record
	}

	lost := int(r.jobs.Load()) - len(firstCopies)
	markers := -len(records) // aborted records count too
	ends.Each(func(end kadm.ListedOffset) { markers += int(end.Offset) })
	r.Logf("log: jobs=%d lost=%d duplicates=%d markers=%d", r.jobs.Load(), lost, len(records)-len(firstCopies), markers)
	if lost != 0 || markers != 0 {
		r.Errorf("got %d lost jobs and %d transaction markers, want none", lost, markers)
	}
	return jobs
}

// countDeliveries returns how often a member has worked on each record.
func countDeliveries(member *client.Client) map[client.Record]int {
	deliveries := map[client.Record]int{}
	for _, event := range member.Events() {
		if event.Event == "ack" {
			deliveries[client.Record{Partition: event.Partition, Offset: event.Offset}]++
		}
	}
	return deliveries
}

// countRepeats returns how often a member has worked on a record again.
func countRepeats(member *client.Client) (repeats int) {
	for _, deliveries := range countDeliveries(member) {
		repeats += deliveries - 1
	}
	return repeats
}
