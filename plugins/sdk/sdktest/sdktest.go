// Package sdktest sends requests to a policy in a unit test, without a proxy, a broker or a second process. Start with
// [Request.Send].
package sdktest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Record is a record that a member has got, and now acknowledges.
type Record struct {
	Offset        int64
	Type          int8  // policy.Accept, policy.Release or policy.Reject
	DeliveryCount int16 // 0 means 1
	Key, Value    []byte
	Headers       []policy.RecordHeader
}

// Request acknowledges records of one partition.
type Request struct {
	Topic     string
	Partition int32
	Group     string
	ClientID  string
	Principal string   // as in User:alice
	Records   []Record // with ascending offsets

	BrokerError int16 // the broker's error code, which only Observe sees; 0: it has applied the acknowledgements
}

// Send asks a policy about the request as the proxy does, and then shows it the outcome if it is a policy.Observer. The
// result has one piece for each record, which says what the broker gets. The error is from the policy, or says why
// its verdict is not valid.
func (r Request) Send(p policy.Policy) ([]policy.Piece, error) {
	chain, err := policy.NewChain(policy.Member{Policy: p, Timeout: time.Minute}) // a test must pass on a busy machine
	if err != nil {
		return nil, err
	}

	o, err := r.buildOutcome()
	if err != nil {
		return nil, err
	}

	o.Decision = chain.Decide(context.Background(), &o.Request, func(codec.UUID) (string, bool) {
		return r.Topic, true
	})
	if err := o.Decision.Trail[0].Err; err != nil {
		return nil, err
	}

	o.Request.Records = nil // as in a plugin
	if o.Decision.Close == policy.CloseBefore {
		o.Reply = policy.Reply{State: policy.Lost}
	}
	if observer, ok := p.(policy.Observer); ok {
		observer.Observe(o)
	}

	pieces := o.Decision.Partitions[0].Pieces
	result := make([]policy.Piece, len(r.Records))
	for i, record := range r.Records {
		result[i] = pieces[slices.IndexFunc(pieces, func(p policy.Piece) bool { return p.Last >= record.Offset })]
		result[i].First = record.Offset
		result[i].Last = record.Offset
	}
	return result, nil
}

// buildOutcome returns the request with its deliveries and the broker's response.
func (r Request) buildOutcome() (*policy.Outcome, error) {
	if len(r.Records) == 0 {
		return nil, errors.New("sdktest: the request has no records")
	}

	now := time.Now()
	sum := sha256.Sum256([]byte(r.Topic))
	topic := codec.AckTopic{TopicID: codec.UUID(sum[:16])}

	partition := codec.AckPartition{PartitionIndex: r.Partition}
	held := policy.Held{TopicID: topic.TopicID, Partition: r.Partition}
	previous := int64(-1)
	for i, record := range r.Records {
		if record.Offset <= previous || record.Type < policy.Accept || record.Type > policy.Reject {
			return nil, fmt.Errorf("sdktest: Records[%d] needs a higher Offset than the one before, and the Type Accept, Release or Reject", i)
		}

		previous = record.Offset
		partition.Batches.Append(codec.AckBatch{
			FirstOffset: record.Offset,
			LastOffset:  record.Offset,
			Types:       []byte{byte(record.Type)},
		})

		held.Acquired = append(held.Acquired, policy.Acquisition{
			First:         record.Offset,
			Last:          record.Offset,
			DeliveryCount: cmp.Or(record.DeliveryCount, 1),
			Acquired:      now,
			LockUntil:     now.Add(30 * time.Second),
			Dense:         true,
		})
	}

	topic.Partitions.Append(partition)
	o := &policy.Outcome{
		Request: policy.Request{
			Conn:         &policy.Conn{ID: "c-1"},
			Principal:    policy.Principal{Name: r.Principal},
			ClientID:     []byte(r.ClientID),
			APIKey:       codec.KeyShareAcknowledge,
			APIVersion:   1,
			Carrier:      policy.ShareAcknowledge,
			SessionEpoch: 1,
			GroupID:      []byte(r.Group),
			MemberID:     []byte("member"),
			Held:         []policy.Held{held},
			Records:      deliveredRecords(r.Records),
			Received:     now,
		},
		Reply: policy.Reply{
			Received: now,
			Partitions: []policy.PartitionResult{
				{TopicID: topic.TopicID, Partition: r.Partition, ErrorCode: r.BrokerError},
			},
		},
	}

	o.Request.Topics.Append(topic)
	return o, nil
}

// deliveredRecords implements policy.Records.
type deliveredRecords []Record

// Record returns the record at an offset. A request has only one partition.
func (d deliveredRecords) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	for _, r := range d {
		if r.Offset == offset {
			return policy.Record{Offset: offset, Key: r.Key, Value: r.Value, Headers: r.Headers}, nil
		}
	}
	return policy.Record{}, policy.ErrNotKept
}
