package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Sleep waits for a time. It returns an error if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Ready waits until every node answers Metadata and lists all nodes, on new connections. A TCP connection alone proves
// nothing right after a broker was killed.
func (c *Cluster) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // it only catches a hang: a node that ends is noticed at once
	defer cancel()
	for _, n := range c.Nodes {
		what := fmt.Sprintf("node %d to list %d brokers", n.ID, len(c.Nodes))
		if err := n.process.Until(ctx, what, func(ctx context.Context) bool { return n.lists(ctx, len(c.Nodes)) }); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) lists(ctx context.Context, brokers int) bool {
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.internal()), kgo.RetryTimeout(200*time.Millisecond))
	if err != nil {
		return false
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	q := kmsg.NewPtrMetadataRequest()
	q.Topics = []kmsg.MetadataRequestTopic{}
	r, err := q.RequestWith(ctx, cl)
	return err == nil && len(r.Brokers) == brokers
}

// WarmUp lets a share group consume one record.
func (c *Cluster) WarmUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if _, err := c.CreateTopic(ctx, "warm-up", 1); err != nil {
		return err
	}
	if err := errors.Join(c.ShareGroup(ctx, "warm-up", nil), c.Produce(ctx, "warm-up", 1, 1)); err != nil {
		return err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.addrs((*Node).internal)...), kgo.ShareGroup("warm-up"), kgo.ConsumeTopics("warm-up"))
	if err != nil {
		return err
	}
	defer cl.Close()
	for cl.PollFetches(ctx).NumRecords() == 0 {
		if ctx.Err() != nil {
			return fmt.Errorf("a share group's first record: %w", ctx.Err())
		}
	}
	return cl.FlushAcks(ctx)
}

// CreateTopic creates a topic, waits until its partitions have leaders, and returns its id.
func (c *Cluster) CreateTopic(ctx context.Context, topic string, partitions int32) (kadm.TopicID, error) {
	if _, err := c.Admin().CreateTopic(ctx, partitions, int16(len(c.Nodes)), nil, topic); err != nil {
		return kadm.TopicID{}, fmt.Errorf("create %s: %w", topic, err)
	}
	var id kadm.TopicID
	err := testkit.Until(ctx, "leaders of "+topic, func(ctx context.Context) bool {
		all, err := c.Admin().ListTopics(ctx, topic)
		id = all[topic].ID
		return err == nil && len(all[topic].Partitions) == int(partitions) && all[topic].Partitions.Sorted()[0].Leader > 0
	})
	return id, err
}

// ShareGroup configures a share group to start at the earliest record, and applies further settings.
func (c *Cluster) ShareGroup(ctx context.Context, group string, settings map[string]string) error {
	all := map[string]string{"share.auto.offset.reset": "earliest"}
	maps.Copy(all, settings)
	if err := c.alter(ctx, kmsg.ConfigResourceTypeGroupConfig, group, all); err != nil {
		return err
	}
	// The controller answers before the brokers know. A group that began now would begin at the end of its partitions.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, n := range c.Nodes {
		what := fmt.Sprintf("node %d to have the settings of %s", n.ID, group)
		if err := testkit.Until(ctx, what, func(ctx context.Context) bool { return !n.lacks(ctx, group, all) }); err != nil {
			return err
		}
	}
	return nil
}

// lacks reports whether a node answers with other settings of a group. A node that a test has stopped does not answer.
func (n *Node) lacks(ctx context.Context, group string, settings map[string]string) bool {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	q := kmsg.NewPtrDescribeConfigsRequest()
	q.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	r, err := q.RequestWith(ctx, n.cluster.admin.Broker(int(n.ID)))
	if err != nil || len(r.Resources) != 1 {
		return false
	}
	return slices.ContainsFunc(r.Resources[0].Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		want, set := settings[c.Name]
		return set && (c.Value == nil || *c.Value != want)
	})
}

// alter changes the settings of a resource.
func (c *Cluster) alter(ctx context.Context, kind kmsg.ConfigResourceType, name string, settings map[string]string) error {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for name, value := range settings {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	q := kmsg.NewPtrIncrementalAlterConfigsRequest()
	q.Resources = append(q.Resources, r)
	p, err := q.RequestWith(ctx, c.admin)
	if err != nil {
		return fmt.Errorf("settings of %s: %w", name, err)
	}
	if len(p.Resources) != 1 {
		return fmt.Errorf("settings of %s: %d answers", name, len(p.Resources))
	}
	return kerr.ErrorForCode(p.Resources[0].ErrorCode)
}

// Produce writes n records to each partition of a topic. Batches have ten records, so a fetch gets several batches.
func (c *Cluster) Produce(ctx context.Context, topic string, partitions int32, n int) error {
	for done := 0; done < n; done += 10 {
		var batch []*kgo.Record
		for p := range partitions {
			for i := done; i < min(done+10, n); i++ {
				batch = append(batch, &kgo.Record{Topic: topic, Partition: p, Value: fmt.Appendf(nil, "%s-%d-%d", topic, p, i)})
			}
		}
		if err := c.admin.ProduceSync(ctx, batch...).FirstErr(); err != nil {
			return fmt.Errorf("produce to %s: %w", topic, err)
		}
	}
	return nil
}

// MoveLeader makes a broker the leader of a partition and returns when Metadata shows it. The replicas stay the same,
// so no data moves: the broker becomes the preferred replica, and an election makes it the leader.
func (c *Cluster) MoveLeader(ctx context.Context, topic string, partition, to int32) error {
	replicas := []int32{to}
	for _, n := range c.Nodes {
		if n.ID != to {
			replicas = append(replicas, n.ID)
		}
	}
	adm := c.Admin()
	var a kadm.AlterPartitionAssignmentsReq
	a.Assign(topic, partition, replicas)
	if r, err := adm.AlterPartitionAssignments(ctx, a); err != nil || r.Error() != nil {
		return fmt.Errorf("reassign %s-%d: %w", topic, partition, errors.Join(err, r.Error()))
	}
	set := kadm.TopicsSet{}
	set.Add(topic, partition)
	what := fmt.Sprintf("node %d to lead %s-%d", to, topic, partition)
	return testkit.Until(ctx, what, func(ctx context.Context) bool {
		if r, err := adm.ElectLeaders(ctx, kadm.ElectPreferredReplica, set); err != nil ||
			r[topic][partition].Err != nil && !errors.Is(r[topic][partition].Err, kerr.ElectionNotNeeded) {
			return false
		}
		leader, err := c.Leader(ctx, topic, partition)
		return err == nil && leader == to
	})
}

// Leader returns the node that leads a partition; -1: none.
func (c *Cluster) Leader(ctx context.Context, topic string, partition int32) (int32, error) {
	all, err := c.Admin().ListTopics(ctx, topic)
	if err != nil {
		return -1, err
	}
	return all[topic].Partitions[partition].Leader, all[topic].Err
}

// ShareLag returns how many records of a topic a share group has not settled, as its coordinator reports it (KIP-1226,
// since 4.3).
func (c *Cluster) ShareLag(ctx context.Context, group, topic string, partitions int32) (lag int64, err error) {
	_, lag, err = c.ShareOffsets(ctx, group, topic, partitions)
	return lag, err
}

// ShareOffsets returns the start offset of a share group in each partition of a topic. All records before it are
// settled. lag is that of ShareLag.
func (c *Cluster) ShareOffsets(ctx context.Context, group, topic string, partitions int32) (starts []int64, lag int64, err error) {
	t := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic}
	for p := range partitions {
		t.Partitions = append(t.Partitions, p)
	}
	q := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	q.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{t}}}
	r, err := q.RequestWith(ctx, c.admin)
	if err != nil {
		return nil, 0, fmt.Errorf("offsets of %s: %w", group, err)
	}
	starts = make([]int64, partitions)
	left := partitions
	for _, g := range r.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return nil, 0, fmt.Errorf("offsets of %s: %w", group, err)
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 || p.Lag < 0 {
					return nil, 0, fmt.Errorf("offsets of %s: partition %d: lag %d: %w", group, p.Partition, p.Lag, kerr.ErrorForCode(p.ErrorCode))
				}
				starts[p.Partition] = p.StartOffset
				lag += p.Lag
				left--
			}
		}
	}
	if left != 0 {
		return nil, 0, fmt.Errorf("offsets of %s: %d partitions without an answer", group, left)
	}
	return starts, lag, nil
}
