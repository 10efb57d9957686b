package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// storyRig is a proxy with dead letters, and a group whose topic has one record and its commit marker.
type storyRig struct {
	*testing.T
	cluster      *kafka.Cluster
	proxy        *gateway.Gateway
	topic, group string
}

func newStoryRig(t *testing.T, c *kafka.Cluster, limit string) *storyRig {
	r := &storyRig{T: t, cluster: c, group: group(t, c, "g", map[string]string{"share.delivery.count.limit": limit})}
	r.topic = strings.ReplaceAll(t.Name(), "/", "-")
	for _, name := range []string{r.topic, "dlq." + r.topic} {
		_, err := c.CreateTopic(t.Context(), name, 1) // with more partitions, a second member may not be assigned this one
		r.must(err)
	}
	args, err := deadletter.Configure(dir(t), c.Bootstrap(), "", map[string]any{"infer": true})
	r.must(err)
	r.proxy = proxy(t, c, gateway.Options{Args: args})
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Nodes[0].Client()), kgo.TransactionalID(r.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	r.must(err)
	defer cl.Close()
	r.must(cl.BeginTransaction())
	r.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: r.topic}).FirstErr())
	r.must(cl.EndTransaction(t.Context(), kgo.TryCommit))
	return r
}

func (r *storyRig) must(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

// hold starts a member that releases the record until it has the delivery with this count.
func (r *storyRig) hold(count int32) (*kgo.Client, *kgo.Record) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.ShareGroup(r.group), kgo.ConsumeTopics(r.topic), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict())
	r.must(err)
	r.Cleanup(cl.Close)
	for ctx := within(r.T, 2*time.Minute); ; r.must(ctx.Err()) {
		for _, record := range cl.PollFetches(ctx).Records() {
			if record.DeliveryCount() == count {
				return cl, record
			}
			record.Ack(kgo.AckRelease)
		}
	}
}

// says waits until explain has this headline for an offset, and the log has a text.
func (r *storyRig) says(offset int, headline, logged string) (log string) {
	program, err := gateway.PlainProgram()
	r.must(err)
	var out []byte
	defer func() { r.Logf("%s", out) }()
	testkit.Within(r.T, time.Minute, headline+", and "+logged, func() bool {
		out, _ = exec.Command(program, "explain", fmt.Sprintf("%s-0@%d", r.topic, offset), r.proxy.Audit).CombinedOutput()
		lines, _ := os.ReadFile(r.proxy.Audit)
		log = string(lines)
		return strings.Contains(string(out), ": "+headline+"\n") && strings.Contains(log, logged)
	})
	return log
}

// TestExplainOnKafka tells stories that depend on the group's own delivery limit, on markers and on a new leader.
func TestExplainOnKafka(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka for a reader of the log")
	if gateway.Direct() {
		t.Log("direct: there is no audit")
		return
	}
	c := sharedCluster(t, threeBrokers)
	t.Run("limit2", func(t *testing.T) {
		r := newStoryRig(t, c, "2")
		cl, record := r.hold(2)
		record.Ack(kgo.AckRelease)
		r.must(cl.FlushAcks(t.Context()))
		r.says(0, "dead-lettered", `"delivery_limit":2,"limit_source":"broker"`)
		r.says(1, "there is no record at this offset", `"markers":[1]`)
	})
	t.Run("limit8", func(t *testing.T) {
		r := newStoryRig(t, c, "8")
		cl, _ := r.hold(5)
		cl.Close() // releases the record
		if strings.Contains(r.says(0, "released, will be delivered again", `"closes_session":true`), "presumed_archived") {
			t.Error("the record counts as archived")
		}
	})
	t.Run("infer", func(t *testing.T) {
		r := newStoryRig(t, c, "2")
		r.must(c.ShareGroup(t.Context(), r.group, map[string]string{"share.record.lock.duration.ms": "2000"}))
		r.hold(2)
		r.says(0, "dead-lettered", "share.dead_letter")
	})
	t.Run("leader", func(t *testing.T) {
		r := newStoryRig(t, c, "5")
		first, _ := r.hold(5)
		leader, err := c.Leader(t.Context(), r.topic, 0)
		r.must(err)
		r.must(c.MoveLeader(t.Context(), r.topic, 0, leader%3+1))
		second, record := r.hold(5)
		record.Ack(kgo.AckAccept)
		r.must(second.FlushAcks(t.Context()))
		first.Close()
		if log := r.says(0, "accepted", "leader_changed"); strings.Contains(log, "presumed_archived") || strings.Contains(log, "share.dead_letter") {
			t.Error("the record counts as archived")
		}
	})
}
