package plugins

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/embedded"
	"github.com/ackproxy/ackproxy/policy"
)

// ackSample is one way in which a member acknowledges the three records that it has got.
type ackSample struct {
	name    string
	types   [3]int8
	carrier policy.Carrier
	epoch   int32 // the share session's epoch: 1 is the next one, and -1 closes it
}

var samples = []ackSample{
	{"accept", [3]int8{policy.Accept, policy.Accept, policy.Accept}, policy.ShareFetch, 1},
	{"reject", [3]int8{policy.Reject, policy.Reject, policy.Reject}, policy.ShareAcknowledge, 1},
	{"mixed", [3]int8{policy.Accept, policy.Release, policy.Reject}, policy.ShareFetch, 1},
	{"renew", [3]int8{policy.Renew, policy.Renew, policy.Renew}, policy.ShareAcknowledge, 1},
	{"refused", [3]int8{policy.Accept, policy.Reject, policy.Reject}, policy.ShareAcknowledge, 9},
	{"close", [3]int8{policy.Accept, policy.Accept, policy.Release}, policy.ShareAcknowledge, -1},
}

// afterRenew is what a member sends when it has finished the records that it has renewed.
var afterRenew = ackSample{
	name:    "later",
	types:   [3]int8{policy.Accept, policy.Accept, policy.Accept},
	carrier: policy.ShareAcknowledge,
	epoch:   2,
}

// traffic says who sends the samples, and how often.
type traffic struct {
	deliveryLimit int // as configured for the group; 0: the default

	topic, group, clientID, principal, value string
	// delivery count of each record; 0: the proxy does not see the delivery
	deliveries int16
	rounds     int

	key       string
	headers   []string // NAME=VALUE
	partition int32
	offset    int64 // the first record's offset
}

// saslUser returns "" for a client that does not authenticate.
func (t *traffic) saslUser() string { return strings.TrimPrefix(t.principal, "User:") }

// password is for the embedded broker, which lives for a moment and has only invented records.
const password = "check"

// broker is the embedded broker, with a client that does not pass the proxy.
type broker struct {
	*traffic
	cluster *kfake.Cluster
	direct  *kgo.Client
	members int // so far
}

func startBroker(t *traffic) (b *broker, err error) {
	limit := cmp.Or(t.deliveryLimit, policy.DefaultDeliveryLimit)
	opts := []kfake.Opt{kfake.NumBrokers(1), kfake.SeedTopics(1, t.topic),
		kfake.BrokerConfigs(map[string]string{
			"group.share.delivery.count.limit": strconv.Itoa(max(limit, int(t.deliveries))),
		})}
	if t.saslUser() != "" {
		opts = append(opts, kfake.EnableSASL(), kfake.Superuser("PLAIN", t.saslUser(), password))
	}

	b = &broker{traffic: t}
	if b.cluster, err = embedded.NewCluster(opts...); err != nil {
		return nil, err
	}

	b.cluster.SetGroupConfigs(t.group, map[string]string{"share.auto.offset.reset": "earliest"})
	if b.direct, err = b.newClient(b.address()); err != nil {
		b.cluster.Close()
		return nil, err
	}
	return b, nil
}

func (b *broker) address() string { return b.cluster.ListenAddrs()[0] }

func (b *broker) close() {
	b.direct.Close()
	b.cluster.Close()
}

// newClient returns a client that dials only one address, whatever a plugin tells it about the brokers.
func (b *broker) newClient(address string) (*kgo.Client, error) {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	opts := []kgo.Opt{kgo.SeedBrokers(address), kgo.Dialer(dial), kgo.ClientID(b.clientID),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.RequestTimeoutOverhead(responseTimeout), kgo.MetadataMinAge(10 * time.Millisecond)}
	if b.saslUser() != "" {
		opts = append(opts, kgo.SASL(plain.Auth{User: b.saslUser(), Pass: password}.AsMechanism()))
	}
	return kgo.NewClient(opts...)
}

// responseTimeout is longer than any delay that makes sense for a policy.
const responseTimeout = 2 * time.Minute

// deliverToNewMember writes three records, and lets a new member fetch them through the proxy. The caller must close
// the member's client.
func (b *broker) deliverToNewMember(ctx context.Context, proxy string) (m *member, err error) {
	if err := b.recreateTopicWithRecords(ctx); err != nil {
		return nil, err
	}

	// Earlier deliveries end with the close of their session.
	m = &member{traffic: b.traffic, id: fmt.Sprint("member-", b.members), topic: b.cluster.TopicInfo(b.topic).TopicID}
	b.members++

	direct := b.direct.SeedBrokers()[0]
	for range b.deliveries - 1 {
		if err := m.fetchInNewSession(ctx, direct); err != nil {
			return nil, err
		}
		if _, err := direct.Request(ctx, &kmsg.ShareAcknowledgeRequest{
			GroupID:           &m.group,
			MemberID:          &m.id,
			ShareSessionEpoch: -1,
		}); err != nil {
			return nil, err
		}
	}

	// The member begins as a real one does, so that the proxy knows the topic's name.
	if m.client, err = b.newClient(proxy); err != nil {
		return nil, err
	}

	from := m.client.SeedBrokers()[0]
	_, err = from.Request(ctx, kmsg.NewPtrMetadataRequest())
	if b.deliveries == 0 {
		from = direct
	}
	if err == nil {
		err = m.fetchInNewSession(ctx, from)
	}
	if err != nil {
		m.client.Close()
		return nil, err
	}

	return m, nil
}

// member reads one partition.
type member struct {
	*traffic
	id     string
	topic  [16]byte
	client *kgo.Client // connects to the proxy
}

// fetchInNewSession opens a share session, and takes the records.
func (m *member) fetchInNewSession(ctx context.Context, from *kgo.Broker) error {
	req := kmsg.NewPtrShareFetchRequest()
	req.GroupID = &m.group
	req.MemberID = &m.id
	req.MaxRecords = 10
	req.Topics = []kmsg.ShareFetchRequestTopic{
		{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: m.partition}}},
	}

	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions[0].AcquiredRecords) == 0 {
		return fmt.Errorf("it has delivered no records (%v)", kerr.ErrorForCode(resp.ErrorCode))
	}
	return nil
}

func (m *member) buildAckRequest(s ackSample) kmsg.Request {
	last := m.offset + int64(len(s.types)-1)
	if s.carrier == policy.ShareFetch {
		return &kmsg.ShareFetchRequest{
			GroupID:           &m.group,
			MemberID:          &m.id,
			ShareSessionEpoch: s.epoch,
			MaxBytes:          1,
			MaxRecords:        1,
			Topics: []kmsg.ShareFetchRequestTopic{
				{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: m.partition,
					AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
						{FirstOffset: m.offset, LastOffset: last, AcknowledgeTypes: s.types[:]},
					}}}},
			},
		}
	}

	return &kmsg.ShareAcknowledgeRequest{
		GroupID:           &m.group,
		MemberID:          &m.id,
		ShareSessionEpoch: s.epoch,
		IsRenewAck:        s.types[0] == policy.Renew,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{
			{TopicID: m.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: m.partition,
				AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					{FirstOffset: m.offset, LastOffset: last, AcknowledgeTypes: s.types[:]},
				}}}},
		},
	}
}
