package clitest

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// The topics of a RetryCluster, beside orders and dlq.orders.
const (
	RetryTopic     = "retry.billing.orders"
	ScheduledTopic = "ackproxy-scheduled.dlq.orders"
)

// RetryCluster is a broker on which a test plays the proxy and the scheduler of the group billing.
type RetryCluster struct {
	*kfake.Cluster
	Address string

	t      *testing.T
	client *kgo.Client
	copies int64 // in RetryTopic
}

// NewRetryCluster starts the broker. The group subscribes to RetryTopic.
func NewRetryCluster(t *testing.T) *RetryCluster {
	t.Helper()
	c := &RetryCluster{t: t}
	c.Cluster = testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders", RetryTopic, ScheduledTopic))
	c.Address = c.ListenAddrs()[0]
	testkit.JoinShareGroups(t, c.Cluster, RetryTopic, "billing")

	var err error
	if c.client, err = kgo.NewClient(kgo.SeedBrokers(c.Address)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.client.Close)
	return c
}

// Config writes a configuration with retries, and returns its path.
func (c *RetryCluster) Config() string {
	return ConfigFile(c.t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
state: {dir: %q}
policies: [{name: dlq, builtin: dlq, config: {retry: {to: "retry.{group}.{topic}", scheduler: false}}}]`,
		c.Address, c.t.TempDir()))
}

// Fail writes the dead letter of a record of orders.
func (c *RetryCluster) Fail(offset int64, retry letter.Retry) {
	c.writeDeadLetter("orders", offset, retry)
}

// FailRounds lets the job at an offset of orders fail, and then its rounds. last has the Due or NoRetry of the final
// dead letter. If it is nil, the last round does not fail.
func (c *RetryCluster) FailRounds(offset int64, rounds int, last *letter.Retry) {
	c.t.Helper()
	c.Fail(offset, letter.Retry{Due: time.Now()})
	for round := 1; round <= rounds; round++ {
		c.sendRound(offset)
		retry := letter.Retry{Due: time.Now()}
		if round == rounds && last == nil {
			return
		} else if round == rounds {
			retry = *last
		}

		retry.Rounds = round
		retry.Job = fmt.Sprint("orders/0/", offset)
		retry.SourceTopic = "orders"
		c.writeDeadLetter(RetryTopic, c.copies-1, retry)
	}
}

func (c *RetryCluster) sendRound(jobOffset int64) {
	c.t.Helper()
	filter, _ := redrive.ParseFilter([]string{"topic=orders", fmt.Sprint("offset=", jobOffset)})
	result, err := redrive.Run(c.t.Context(), redrive.Options{
		Client:  []kgo.Opt{kgo.SeedBrokers(c.Address)},
		Topic:   "dlq.orders",
		To:      RetryTopic,
		Filter:  filter,
		Include: []string{redrive.IncludeScheduled},
		Rate:    1000,
		User:    redrive.SchedulerUser,
	})
	if err != nil || result.Redriven != 1 {
		c.t.Fatalf("sending a round: got %+v and %v, want one copy", result, err)
	}
	c.copies++
}

// TopicID returns the id of a topic.
func (c *RetryCluster) TopicID(topic string) codec.UUID {
	return codec.UUID(c.TopicInfo(topic).TopicID)
}

func (c *RetryCluster) writeDeadLetter(topic string, offset int64, retry letter.Retry) {
	c.t.Helper()
	dead := letter.Letter{
		Group:         "billing",
		Topic:         topic,
		TopicID:       c.TopicID(topic),
		Offset:        offset,
		Reason:        letter.ReleaseAtLimit,
		DeliveryCount: 5,
		Time:          time.Now().Add(-time.Hour),
		Retry:         &retry,
		Payload:       letter.Full,
		Source:        &policy.Record{Value: []byte("payment")},
	}
	written := &letter.Record{Topic: "dlq.orders", Headers: dead.Headers(letter.KIP1191)}
	if written.HasDue() {
		written = written.InScheduledTopic()
	}

	record := &kgo.Record{Topic: written.Topic, Value: dead.Source.Value}
	for _, h := range written.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader(h))
	}
	if err := c.client.ProduceSync(c.t.Context(), record).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// HideScheduledTopic makes the broker refuse a question about ScheduledTopic alone, as it does without an ACL.
func (c *RetryCluster) HideScheduledTopic() {
	deletion := kmsg.DeleteTopicsRequest{
		TopicNames: []string{ScheduledTopic},
		Topics:     []kmsg.DeleteTopicsRequestTopic{{Topic: new(ScheduledTopic)}},
	}
	if _, err := deletion.RequestWith(c.t.Context(), c.client); err != nil {
		c.t.Fatal(err)
	}

	c.ControlKey(kmsg.Metadata.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		topics := request.(*kmsg.MetadataRequest).Topics
		if len(topics) != 1 || topics[0].Topic == nil || *topics[0].Topic != ScheduledTopic {
			return nil, nil, false
		}
		response := request.ResponseKind().(*kmsg.MetadataResponse)
		response.Topics = []kmsg.MetadataResponseTopic{{Topic: topics[0].Topic, ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		return response, nil, true
	})
}
