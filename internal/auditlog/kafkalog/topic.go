// Package kafkalog reads an audit log from a Kafka topic. Readers join no group, and need only the permission Read on
// the topic and its index.
package kafkalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

// patience is how long a reader waits for a broker or a leader.
const patience = 15 * time.Second

// Topic is an open audit topic. It is safe for concurrent use.
type Topic struct {
	Name string
	// BytesRead counts what brokers have sent. Done and Total count the records of searches, to show progress.
	BytesRead, Done, Total atomic.Int64

	client  *kgo.Client
	options []kgo.Opt
}

// Open prepares a reader. It does not connect yet. The caller must call Close.
func Open(name string, options []kgo.Opt) (t *Topic, err error) {
	t = &Topic{Name: name, options: options}
	t.client, err = kgo.NewClient(append([]kgo.Opt{kgo.WithHooks(byteCounter{&t.BytesRead}), kgo.RequestRetries(3)}, options...)...)
	return t, err
}

// Close closes the connections.
func (t *Topic) Close() { t.client.Close() }

type byteCounter struct{ n *atomic.Int64 }

// OnBrokerRead implements kgo.HookBrokerRead.
func (c byteCounter) OnBrokerRead(_ kgo.BrokerMetadata, _ int16, n int, _, _ time.Duration, _ error) {
	c.n.Add(int64(n))
}

// snapshot is the state of a topic at one moment. The slices are indexed by partition.
type snapshot struct {
	name       string
	id         [16]byte
	leaders    []int32
	start, end []int64
}

func (s *snapshot) partitions() int32 { return int32(len(s.leaders)) }

func (t *Topic) describe(ctx context.Context, name string) (*snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	found, err := kafkaclient.Topic(ctx, t.client, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, missingError(name)
	} else if err != nil {
		return nil, audittopic.Explain(err, "Read", name)
	}
	s := &snapshot{name: name, id: found.TopicID, leaders: make([]int32, len(found.Partitions))}
	for _, p := range found.Partitions {
		if 0 <= p.Partition && p.Partition < s.partitions() {
			s.leaders[p.Partition] = p.Leader
		}
	}
	return s, nil
}

// missingError is the name of a topic that does not exist.
type missingError string

func (name missingError) Error() string {
	return fmt.Sprintf("the topic %s does not exist (check the name; the first proxy that writes to it creates it)", string(name))
}

// IsMissing reports whether an error says that a topic does not exist.
func IsMissing(err error) bool { return errors.As(err, new(missingError)) }

// The special timestamps of ListOffsets.
const latest, earliest = -1, -2

func (t *Topic) snapshot(ctx context.Context, name string) (s *snapshot, err error) {
	if s, err = t.describe(ctx, name); err != nil {
		return nil, err
	}
	if s.start, err = t.offsets(ctx, s, earliest); err == nil {
		s.end, err = t.offsets(ctx, s, latest)
	}
	return s, err
}

// offsetsAt returns the first offset at or after a time in each partition, or its end.
func (t *Topic) offsetsAt(ctx context.Context, s *snapshot, at time.Time) ([]int64, error) {
	if at.UnixMilli() <= 0 {
		return s.start, nil
	}
	return t.offsets(ctx, s, at.UnixMilli())
}

func (t *Topic) offsets(ctx context.Context, s *snapshot, millis int64) ([]int64, error) {
	all := make([]int64, s.partitions())
	err := retry(ctx, func(ctx context.Context) error {
		listed, err := kadm.NewClient(t.client).ListOffsetsAfterMilli(ctx, millis, s.name)
		for p := range all {
			o, ok := listed.Lookup(s.name, int32(p))
			if all[p] = o.Offset; !ok {
				o.Err = kerr.LeaderNotAvailable
			}
			err = cmp.Or(err, o.Err)
		}
		return err
	})
	return all, audittopic.Explain(err, "Read", s.name)
}

// retry repeats do while it fails in a way that a change of leader explains.
func retry(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := do(ctx)
		if code, ok := errors.AsType[*kerr.Error](err); err == nil || ok && !code.Retriable {
			return err
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}
