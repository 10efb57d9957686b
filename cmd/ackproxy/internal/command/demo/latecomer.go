package demo

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// lateName is the name and the member id of the latecomer.
const lateName = "latecomer"

// onPurpose ends the client ids of those that do something wrong, so that the page and the report say so.
const onPurpose = "-on-purpose"

// sessionIdleTimeout is how long an unused session is taken to be open. kgo closes an idle connection, which ends its
// session.
const sessionIdleTimeout = 2 * time.Second

// nonHolderClient accepts records that another member holds, like a consumer whose lock has expired. The broker refuses
// that. It sends its requests itself, because no client library does this on purpose.
type nonHolderClient struct {
	cl    *kgo.Client
	env   *environment
	tally *tally

	mu     sync.Mutex
	epochs map[int32]int32 // epochs of its sessions, by broker
	used   map[int32]time.Time
}

// newNonHolderClient returns a latecomer. It does not connect yet. The caller must close its client.
func newNonHolderClient(s *environment, t *tally) (*nonHolderClient, error) {
	cl, err := s.newClient(lateName + onPurpose)
	return &nonHolderClient{cl: cl, env: s, tally: t, epochs: map[int32]int32{}, used: map[int32]time.Time{}}, err
}

// acceptOthersRecord accepts a record of another member.
func (c *nonHolderClient) acceptOthersRecord(r *kgo.Record) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	c.mu.Lock()
	defer c.mu.Unlock()

	leader := c.env.cluster.LeaderFor(r.Topic, r.Partition)
	if time.Since(c.used[leader]) > sessionIdleTimeout {
		if err := c.openEmptySession(ctx, leader); err != nil {
			return err
		}
	}

	batch := kmsg.NewShareAcknowledgeRequestTopicPartitionAcknowledgementBatch()
	batch.FirstOffset = r.Offset
	batch.LastOffset = r.Offset
	batch.AcknowledgeTypes = []int8{int8(kgo.AckAccept)}
	partition := kmsg.NewShareAcknowledgeRequestTopicPartition()
	partition.Partition = r.Partition
	partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, batch)
	topic := kmsg.NewShareAcknowledgeRequestTopic()
	topic.TopicID = c.env.cluster.TopicInfo(r.Topic).TopicID
	topic.Partitions = append(topic.Partitions, partition)
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.GroupID, req.MemberID, req.ShareSessionEpoch = kmsg.StringPtr(group), kmsg.StringPtr(lateName), c.epochs[leader]
	req.Topics = append(req.Topics, topic)
	c.tally.addMemberAck(ack{
		group:     group,
		topic:     r.Topic,
		partition: r.Partition,
		offset:    r.Offset,
		kind:      kgo.AckAccept.String(),
		member:    lateName,
	})

	resp, err := req.RequestWith(ctx, c.cl.Broker(int(leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", lateName, err)
	}

	c.epochs[leader]++
	c.used[leader] = time.Now()
	return nil
}

// openEmptySession opens a share session without partitions, so that it receives no records. The caller holds c.mu.
func (c *nonHolderClient) openEmptySession(ctx context.Context, broker int32) error {
	// the client has to know the broker first
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.cl); err != nil {
		return fmt.Errorf("%s: %w", lateName, err)
	}

	req := kmsg.NewPtrShareFetchRequest()
	req.GroupID, req.MemberID = kmsg.StringPtr(group), kmsg.StringPtr(lateName)
	resp, err := req.RequestWith(ctx, c.cl.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("%s: no session with broker %d: %w", lateName, broker, err)
	}

	c.epochs[broker] = 1
	return nil
}
