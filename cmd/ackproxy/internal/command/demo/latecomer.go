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

// latecomer accepts records that another member holds, like a consumer whose lock has expired. The broker refuses that.
// It sends its requests itself, because no client library does this on purpose.
type latecomer struct {
	cl    *kgo.Client
	env   *environment
	tally *tally

	mu     sync.Mutex
	epochs map[int32]int32 // epochs of its sessions, by broker
	used   map[int32]time.Time
}

// newLatecomer returns a latecomer. It does not connect yet. The caller must close its client.
func newLatecomer(s *environment, t *tally) (*latecomer, error) {
	cl, err := s.newClient(lateName + onPurpose)
	return &latecomer{cl: cl, env: s, tally: t, epochs: map[int32]int32{}, used: map[int32]time.Time{}}, err
}

// acceptOthersRecord accepts a record of another member.
func (l *latecomer) acceptOthersRecord(r *kgo.Record) error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	l.mu.Lock()
	defer l.mu.Unlock()

	leader := l.env.cluster.LeaderFor(r.Topic, r.Partition)
	if time.Since(l.used[leader]) > sessionIdleTimeout {
		if err := l.openEmptySession(ctx, leader); err != nil {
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
	topic.TopicID = l.env.cluster.TopicInfo(r.Topic).TopicID
	topic.Partitions = append(topic.Partitions, partition)
	req := kmsg.NewPtrShareAcknowledgeRequest()
	req.GroupID, req.MemberID, req.ShareSessionEpoch = kmsg.StringPtr(group), kmsg.StringPtr(lateName), l.epochs[leader]
	req.Topics = append(req.Topics, topic)
	l.tally.addMemberAck(ack{
		group:     group,
		topic:     r.Topic,
		partition: r.Partition,
		offset:    r.Offset,
		kind:      kgo.AckAccept.String(),
		member:    lateName,
	})

	resp, err := req.RequestWith(ctx, l.cl.Broker(int(leader)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", lateName, err)
	}

	l.epochs[leader]++
	l.used[leader] = time.Now()
	return nil
}

// openEmptySession opens a share session without partitions, so that it receives no records. The caller holds l.mu.
func (l *latecomer) openEmptySession(ctx context.Context, broker int32) error {
	// the client has to know the broker first
	if _, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, l.cl); err != nil {
		return fmt.Errorf("%s: %w", lateName, err)
	}

	req := kmsg.NewPtrShareFetchRequest()
	req.GroupID, req.MemberID = kmsg.StringPtr(group), kmsg.StringPtr(lateName)
	resp, err := req.RequestWith(ctx, l.cl.Broker(int(broker)))
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("%s: no session with broker %d: %w", lateName, broker, err)
	}

	l.epochs[broker] = 1
	return nil
}
