// Package requestsize finds out whether brokers take a request of some size. Above socket.request.max.bytes, a broker
// closes the connection without a response, which looks like an outage.
package requestsize

import (
	"context"
	"errors"
	"io"
	"os"
	"strconv"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const (
	// Safe is the size of the largest request that Kafka's own producer sends by default, in bytes.
	Safe = 1 << 20
	// Envelope is more than a request needs beside its only batch, in bytes.
	Envelope = 1 << 10

	keyMaxRequestBytes = "socket.request.max.bytes"
)

// ErrDropped means that connections broke while a large request was sent. It does not prove that the size is the cause.
var ErrDropped = errors.New("the connection breaks when a record of this size is sent (see " + keyMaxRequestBytes +
	" of the brokers)")

// IsClosedByPeer reports whether the other side has closed a connection.
func IsClosedByPeer(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// findPartitionLeader returns the leader of a partition, whose number is taken modulo the number of partitions.
func findPartitionLeader(ctx context.Context, client *kgo.Client, topic string, partition int32) (int, error) {
	found, err := kafkaclient.Topic(ctx, client, topic)
	if err != nil {
		return 0, err
	}
	for _, p := range found.Partitions {
		if p.Partition == partition%int32(len(found.Partitions)) && p.Leader >= 0 {
			return int(p.Leader), nil
		}
	}
	return 0, kerr.LeaderNotAvailable
}

// Limit returns the limit that the leader of a partition states, in bytes. It needs DescribeConfigs on the cluster.
func Limit(ctx context.Context, client *kgo.Client, topic string, partition int32) (int, error) {
	id, err := findPartitionLeader(ctx, client, topic, partition)
	if err != nil {
		return 0, err
	}
	configs, err := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeBroker, strconv.Itoa(id),
		keyMaxRequestBytes)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(configs[keyMaxRequestBytes])
}

// Probe reports whether the leader of a partition takes a request of so many bytes. It writes nothing, and needs no
// permission. It returns false only if the broker hangs up on each such request, and responds to small requests before
// and after each.
func Probe(ctx context.Context, client *kgo.Client, topic string, partition int32, size int) (bool, error) {
	const attempts, unknownTag = 3, 1 << 13
	id, err := findPartitionLeader(ctx, client, topic, partition)
	if err != nil {
		return false, err
	}

	send := func(padding int) error {
		q := kmsg.NewPtrProduceRequest()
		q.Acks = -1
		q.UnknownTags.Set(unknownTag, make([]byte, padding))
		_, err := client.Broker(id).Request(ctx, q)
		return err
	}

	for range attempts {
		if err := send(0); err != nil {
			return false, err
		}
		if err := send(size); err == nil || ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return err == nil, err
		}
	}
	return false, send(0)
}
