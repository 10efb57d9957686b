package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file finds out which copies another run has sent.

const (
	// A copy can be read only once it is replicated, so the target gets some time before its leader is asked.
	replicationAttempts = 5
	replicationPause    = 200 * time.Millisecond
)

// ErrSequenceLost means that the target has lost copies from before the intent, as in an unclean leader election. It
// then takes no further ones from that producer id.
var ErrSequenceLost = errors.New("the partition has lost earlier copies")

// FindArrived reads the target, and extends Transfer.Offsets. isCertain is false if retention has deleted the place
// where further copies may have been.
func (s *Sender) FindArrived(ctx context.Context, t *Transfer) (isCertain bool, err error) {
	ends, err := s.Client.Offsets(ctx, t.Topic, kafkaread.End)
	if err != nil {
		return false, fmt.Errorf("topic %s: %w", t.Topic.Name, err)
	}

	first := t.Intent.StartOffset
	if len(t.Offsets) > 0 {
		first = max(first, slices.Max(t.Offsets)+1)
	}
	known := len(t.Offsets)
	cursor := s.Client.Cursor(t.Topic, t.Intent.Partition, first, ends[t.Intent.Partition])
	err = cursor.Each(ctx, func(record *kgo.Record) error {
		if record.ProducerID == t.Intent.ProducerID {
			t.addArrived(record)
		}
		if t.IsComplete() {
			cursor.End = cursor.Next
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("look for the records that another redrive has sent to %s: %w", t.Topic.Name, err)
	}
	return cursor.Expired == 0 || len(t.Offsets) > known, nil
}

// addArrived goes by the record's place in the intent, because compaction may have removed the copies before it.
func (t *Transfer) addArrived(record *kgo.Record) {
	var idHash uint32
	for _, header := range record.Headers {
		if header.Key == letter.HeaderID {
			idHash = history.HashID(string(header.Value))
		}
	}

	index := slices.IndexFunc(t.Intent.Claims[len(t.Offsets):], func(claim *history.Claim) bool {
		return claim != nil && claim.IDHash == idHash
	})
	if index >= 0 {
		t.Offsets = append(t.Offsets, slices.Repeat([]int64{-1}, index)...)
		t.Offsets = append(t.Offsets, record.Offset)
	}
}

// findAllArrived leaves a user without Read on the target to the sequence numbers.
func (s *Sender) findAllArrived(ctx context.Context, transfers []*Transfer) error {
	for _, t := range transfers {
		if _, err := s.FindArrived(ctx, t); err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) {
			return err
		}
	}
	return nil
}

// catchUp follows a response that the sequence number was not the next one.
func (s *Sender) catchUp(ctx context.Context, t *Transfer) error {
	known := len(t.Offsets)
	if _, err := s.FindArrived(ctx, t); err != nil || len(t.Offsets) > known {
		return err
	}

	t.misses++
	if t.misses < replicationAttempts {
		return contexts.Sleep(ctx, replicationPause)
	}
	t.misses = 0
	return s.askLeader(ctx, t)
}

// askLeader is for copies that compaction has removed, with none behind them.
func (s *Sender) askLeader(ctx context.Context, t *Transfer) error {
	var partitions kadm.TopicsSet
	partitions.Add(t.Topic.Name, t.Intent.Partition)
	topics, err := kadm.NewClient(s.Client.Client).DescribeProducers(ctx, partitions)
	if err != nil {
		return err
	}

	partition := topics[t.Topic.Name].Partitions[t.Intent.Partition]
	if partition.Err != nil {
		return partition.Err
	}
	producer, isKnown := partition.ActiveProducers[t.Intent.ProducerID]
	arrived := min(int(producer.LastSequence+1-t.Intent.FirstSequence), len(t.Intent.Claims))
	switch {
	case !isKnown:
		t.Refusal = ErrSequenceLost
	case arrived < 0:
		t.Offsets = nil
		t.Refusal = ErrSequenceLost
	case arrived < len(t.Offsets):
		t.Offsets = t.Offsets[:arrived]
	default:
		t.Offsets = append(t.Offsets, slices.Repeat([]int64{-1}, arrived-len(t.Offsets))...)
	}
	return nil
}
