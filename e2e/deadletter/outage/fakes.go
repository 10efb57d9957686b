package outage

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	largest = 3000  // maximum size of a batch in bytes, if larger ones are refused
	quota   = 9_000 // bytes a second; a broker averages over ten seconds
)

// Fakes are embedded clusters for dead letters, each with its own fault. The caller must call Close.
type Fakes struct {
	clusters map[string]*kfake.Cluster
	resume   func() // lets the cluster "slow" answer its produce requests
	refusals *kfake.FaultHandle
}

// NewFakes starts the clusters "slow", "missing", "unauthorised" and "large".
func NewFakes() (*Fakes, error) {
	stall, resume := context.WithCancel(context.Background())
	f := &Fakes{clusters: map[string]*kfake.Cluster{}, resume: resume}
	for _, name := range []string{"slow", "missing", "unauthorised", "large"} {
		c, err := testkit.NewBroker()
		if err != nil {
			f.Close()
			return nil, err
		}
		f.clusters[name] = c
	}
	slow, large := f.clusters["slow"], f.clusters["large"]
	slow.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		slow.KeepControl()
		if stall.Err() == nil {
			slow.SleepControl(func() { <-stall.Done() })
		}
		return nil, nil, false
	})
	large.ControlKey(int16(kmsg.Produce), func(q kmsg.Request) (kmsg.Response, error, bool) {
		large.KeepControl()
		return refuse(q.(*kmsg.ProduceRequest))
	})
	f.refusals = f.clusters["unauthorised"].Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	return f, nil
}

// refuse refuses batches that are too large, as a broker does for the topic's max.message.bytes.
func refuse(q *kmsg.ProduceRequest) (kmsg.Response, error, bool) {
	answer, large := q.ResponseKind().(*kmsg.ProduceResponse), false
	for _, t := range q.Topics {
		topic := kmsg.NewProduceResponseTopic()
		topic.Topic, topic.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			large = large || len(p.Records) > largest
			one := kmsg.NewProduceResponseTopicPartition()
			one.Partition, one.ErrorCode = p.Partition, kerr.MessageTooLarge.Code
			topic.Partitions = append(topic.Partitions, one)
		}
		answer.Topics = append(answer.Topics, topic)
	}
	return answer, nil, large
}

// Bootstrap returns the address of a cluster.
func (f *Fakes) Bootstrap(name string) string {
	if f.clusters[name] == nil {
		return ""
	}
	return strings.Join(f.clusters[name].ListenAddrs(), ",")
}

// Create creates a topic with two partitions, except on the cluster "missing".
func (f *Fakes) Create(ctx context.Context, name, topic string) error {
	if name == "missing" {
		return nil
	}
	return f.create(ctx, name, topic)
}

func (f *Fakes) create(ctx context.Context, name, topic string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(f.clusters[name].ListenAddrs()...))
	if err != nil {
		return err
	}
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(ctx, 2, 1, nil, topic)
	return err
}

// Repair removes the fault of a cluster, for one topic or for all.
func (f *Fakes) Repair(ctx context.Context, name, topic string) error {
	switch name {
	case "slow":
		f.resume()
	case "missing":
		return f.create(ctx, name, topic)
	case "unauthorised":
		f.refusals.Remove()
	}
	return nil
}

// Close stops the clusters.
func (f *Fakes) Close() {
	f.resume()
	for _, c := range f.clusters {
		c.Close()
	}
}

// Throttle sets or removes a quota for the clients of the dead-letter policy.
func Throttle(ctx context.Context, c *kafka.Cluster, on bool) error {
	id := "ackproxy-dlq"
	entry := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &id}},
		Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: quota, Remove: !on}}}
	all, err := c.Admin().AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{entry})
	for _, one := range all {
		if one.Err != nil {
			err = errors.Join(err, fmt.Errorf("quota: %w %s", one.Err, one.ErrMessage))
		}
	}
	return err
}

// Value returns the value of a record. Its size depends on the fault.
func Value(failure string, partition int32, offset int) []byte {
	n := 300
	switch {
	case failure == "large" && partition == 0:
		n = 2 * largest
	case failure == "throttled" && partition == 0 && offset == 0:
		n = 30 * quota // the broker throttles for at least the 20 seconds beyond its ten
	}
	value := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(partition), byte(offset)}).Read(value)
	return value
}
