package wiring

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// A RetryCheck tells the policy dlq which records a rule gives further deliveries. Such a record would have had its
// dead letter at its first Reject. So it gets one, too, if its last delivery ends without an acknowledgement.

// RetryRecord is a delivered record.
type RetryRecord struct {
	Group     string
	Topic     string // empty if the name is not known
	TopicID   codec.UUID
	Partition int32
	Offset    int64
	// Read returns the content, or nil if that is not available. It may ask a broker.
	Read func() *policy.Record
}

// RetryCheck reports whether a rule may have turned a Reject of the record into a Release.
type RetryCheck func(RetryRecord) bool
