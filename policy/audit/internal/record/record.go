// Package record defines what the journal holds: the facts from which lines are made, in a compact binary form. Start
// with [Record].
//
// A record is a sequence of sections, each of which begins with its tag. An exchange has a request, and later a
// response. Any record gets an origin if a later run takes it over. Numbers are varints, and texts have their length in
// front. The form is stored on disk: a change needs a new tag.
package record

import (
	"crypto/sha256"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// Kind says which part of a Record is valid. It is also the tag of the first section.
type Kind uint8

// The kinds.
const (
	KindExchange Kind = 1 + iota
	KindLease
	KindDeadLetter
	KindControl
	KindGap
	KindLegacyLines // an intent of a release that kept them as lines
	KindRequests
)

// The tags of later sections.
const (
	tagResponse = 100 + iota
	tagOrigin
	tagThrottle
	tagDryRuns
	tagCausesAndRules
)

// Record is a decoded record. Its slices point into the encoded one, or into memory that the next Decode reuses.
type Record struct {
	Kind Kind
	// Origin is the stream of the run that made the record, if that is not the present run.
	Origin     string
	ThrottleMs int64 // for a lease

	Actor Actor // for an exchange, a lease, dead letters and requests
	// Topics and Limit are what was known when the record was made. A run that recovers it may not know them yet.
	Topics []Topic
	Limit  policy.DeliveryLimit

	Exchange   Exchange
	Lease      Lease
	DeadLetter DeadLetter
	Requests   requestcount.Count // Actor has its source
	Control    Control
	Gap        tally.Gap
	Lines      []byte
}

// Identity is what stays the same for many requests of a connection.
type Identity struct {
	Conn      *policy.Conn // may be nil
	Principal policy.Principal
	Software  string
	// Cache is for whoever reads the records of one Decoder. It lasts as long as the Decoder remembers the identity.
	Cache Cache
	// Confirmed is for the same reader: it has seen that the broker serves this connection.
	Confirmed bool
}

// Cache has text that was made from an identity, and all else that the text depends on.
type Cache struct {
	Names []byte
	Topic Topic
	Text  []byte // empty: there is none
	Split int    // where its second part begins
}

// Actor says who caused an event. Nil slices are null in the protocol.
type Actor struct {
	*Identity
	ClientID, Group, Member []byte
	Names                   []byte // the three in their encoded form, to compare them at once
}

// Topic is the name of a topic.
type Topic struct {
	ID   codec.UUID
	Name string
}

// Target is a partition.
type Target struct {
	Topic     codec.UUID
	Partition int32
}

// Exchange is a policy.Outcome, as far as lines and metrics need it.
type Exchange struct {
	Kind               policy.Kind
	APIKey, APIVersion int16
	CorrelationID      int32
	Carrier            policy.Carrier
	SessionEpoch       int32
	RenewAck           bool
	Decode             codec.Outcome
	Problem            *codec.Problem
	FrameBytes         int
	FrameSum           [sha256.Size]byte
	Received           Time
	Acknowledged       codec.Array[codec.AckTopic]
	Held               []Held

	Decision *policy.Decision // nil without policies; it lacks the partitions that no policy has touched
	Note     string
	Reply    Reply // zero if the record has no response
}

// ClosesSession reports whether the request ends the member's share session.
func (exchange *Exchange) ClosesSession() bool {
	return exchange.Carrier != policy.TxnShareAcknowledge && exchange.SessionEpoch == -1
}

// At returns when the event became known: when the response came, or else when the request came.
func (exchange *Exchange) At() time.Time {
	if !exchange.Reply.Received.IsZero() {
		return exchange.Reply.Received.Wall()
	}
	return exchange.Received.Wall()
}

// Reply is a policy.Reply.
type Reply struct {
	State         policy.ReplyState
	Received      Time
	ErrorCode     int16
	ErrorMessage  string
	LockTimeoutMs int32
	Partitions    []policy.PartitionResult
}

// Held has the known deliveries from one partition.
type Held struct {
	Target
	Deliveries []Delivery // sorted, without overlaps
}

// Delivery is a policy.Acquisition.
type Delivery struct {
	First, Last int64
	Count       int16
	Acquired    Time
	Lock        time.Duration // from Acquired; valid if Locked is true
	Locked      bool
	Dense       bool
}

// Lease is a delivery, or the end of leases without an acknowledgement.
type Lease struct {
	Held
	At      Time
	Lapsed  bool
	Reason  policy.LapseReason
	Markers []int64
}

// DeadLetter is a policy.DeadLetterReport.
type DeadLetter struct {
	policy.DeadLetter
	At            Time
	DeliveryCount int16
}

// Control is an event about the log or the proxy itself. A gap has only At.
type Control struct {
	Kind   string
	At     Time
	Fields []byte // encoded as `,"name":value…`
}
