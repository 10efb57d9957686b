// Package kafkalog reads an audit log from a Kafka topic. Readers join no group, and need only the permission Read on
// the topic and its index. Start with Topic.
package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// Topic is an open audit topic. It is safe for concurrent use.
type Topic struct {
	Name string
	// BytesRead counts what brokers have sent. Done and Total count the records of searches, to show progress.
	BytesRead, Done, Total atomic.Int64

	reader *kafkaread.Client
	client *kgo.Client // the reader's client
	clock  brokerClock
}

// Open prepares a reader. It does not connect yet. The caller must call Close.
func Open(name string, options []kgo.Opt) (t *Topic, err error) {
	t = &Topic{Name: name}
	t.reader, err = kafkaread.NewClient(options, kgo.WithHooks(byteCounter{&t.BytesRead}), kgo.RequestRetries(3))
	if err != nil {
		return nil, err
	}
	t.client = t.reader.Client
	return t, nil
}

// Client returns the client of the topic's cluster. It is valid until Close.
func (t *Topic) Client() *kafkaread.Client { return t.reader }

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
	offline    kafkaread.Offline // grows while the snapshot is read
}

func newSnapshot(t *kafkaread.Topic) *snapshot {
	t.SkipOffline()
	return &snapshot{name: t.Name, id: t.ID, leaders: t.Leaders, offline: t.Offline}
}

func (snap *snapshot) partitionCount() int32 { return int32(len(snap.leaders)) }

// asReadTopic returns the topic for kafkaread, which updates the snapshot's leaders through it.
func (snap *snapshot) asReadTopic() *kafkaread.Topic {
	return &kafkaread.Topic{Name: snap.name, ID: snap.id, Leaders: snap.leaders, Offline: snap.offline}
}

func (t *Topic) describeTopic(ctx context.Context, name string) (*snapshot, error) {
	found, err := t.reader.Describe(ctx, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, topicMissingError(name)
	} else if err != nil {
		return nil, audittopic.Explain(err, "Read", name)
	}
	return newSnapshot(found), nil
}

// topicMissingError is the name of a topic that does not exist.
type topicMissingError string

func (e topicMissingError) Error() string {
	return fmt.Sprintf("the topic %s does not exist (check the name; the first proxy that writes to it creates it)",
		string(e))
}

// IsTopicMissing reports whether an error says that a topic does not exist.
func IsTopicMissing(err error) bool { return errors.As(err, new(topicMissingError)) }

// The special timestamps of ListOffsets.
const latest, earliest = kafkaread.End, kafkaread.Start

func (t *Topic) takeSnapshot(ctx context.Context, name string) (snap *snapshot, err error) {
	if snap, err = t.describeTopic(ctx, name); err != nil {
		return nil, err
	}
	snap.start, err = t.listOffsets(ctx, snap, earliest)
	if err == nil {
		snap.end, err = t.listOffsets(ctx, snap, latest)
	}
	return snap, err
}

// offsetsAt returns the first offset at or after a time in each partition, or its end.
func (t *Topic) offsetsAt(ctx context.Context, snap *snapshot, at time.Time) ([]int64, error) {
	if at.UnixMilli() <= 0 {
		return snap.start, nil
	}
	return t.listOffsets(ctx, snap, at.UnixMilli())
}

func (t *Topic) listOffsets(ctx context.Context, snap *snapshot, millis int64) ([]int64, error) {
	all, err := t.reader.Offsets(ctx, snap.asReadTopic(), millis)
	if err != nil {
		return make([]int64, snap.partitionCount()), audittopic.Explain(err, "Read", snap.name)
	}
	return all, nil
}
