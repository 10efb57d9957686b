// Package letter defines the format of dead letters. Headers say where a record came from and who rejected it. The
// package also reads these headers, and has a format for dead letters that wait in a spool. Start with [Letter].
//
// A dead letter has the key, the value and all headers of the original record, byte for byte. After the original
// headers come the headers of one profile, which other tools understand, and then ackproxy's own, which are always the
// same. If a header name appears several times, the last one counts.
package letter

import (
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Reason says why a record was dead-lettered. It is in the header ackproxy.dlq.reason.
type Reason string

// The reasons.
const (
	ClientReject       Reason = "client_reject"
	ReleaseAtLimit     Reason = "release_at_limit"
	LockExpiredAtLimit Reason = "lock_expired_at_limit" // inferred: no message says so
	ByPolicy           Reason = "policy"                // a policy changed another acknowledgement type to Reject

	// These mark a note, which is no failure. It describes the dead letters with its id, up to its time, in the same
	// topic. It has the form of a duplicate without payload, which every reader of the topic must expect anyway.

	AcceptedLater Reason = "accepted_later" // the group has accepted the record after all
	AcceptedLate  Reason = "accepted_late"  // a member has finished the record, but no broker has confirmed its Accept
)

// The messages that brokers write into their own dead letters (KIP-1191, Kafka 4.4).
const (
	MessageRejected = "Offset rejected by client."
	MessageAtLimit  = "Offset delivery count exceeded the threshold."
)

// Payload says where the key, the value and the original headers come from. It is in the header ackproxy.payload.
type Payload string

// The payloads.
const (
	Full        Payload = "full"        // from the record as it was delivered
	Refetched   Payload = "refetched"   // read again from the topic
	Unavailable Payload = "unavailable" // not available; key and value are null

	// Omitted means that the configuration leaves the payload out. The headers give it as the reason for Unavailable,
	// because earlier releases take any other payload for a whole record, and would redrive an empty one.
	Omitted Payload = "omitted"
)

// Letter is a record to dead-letter, with the facts about its rejection.
type Letter struct {
	Group, Member, ClientID, Principal string

	Topic         string // name of the topic; its id as text if the name is not known
	TopicID       codec.UUID
	Partition     int32
	Offset        int64
	DeliveryCount int16 // 0: unknown

	Reason   Reason
	Message  string // from the application, or the text that a broker would use
	API      string // the request that carried the rejection, such as "ShareFetch"; empty if the loss was inferred
	AuditRef string // connection and correlation id, as in the audit log
	Time     time.Time
	// LimitUnknown marks an uncertain dead letter: the group's delivery limit was not known, so the record may have
	// been delivered again.
	LimitUnknown bool
	// Cause is the audit log's reason for the end of a last delivery without an acknowledgement, such as lock_timeout.
	Cause string
	Retry *Retry // may be nil

	Payload Payload
	Missing string         // why the payload is Unavailable
	Source  *policy.Record // nil if the payload is Unavailable
}

// CauseEndNotLogged is the Cause of a delivery that has ended with its proxy, and so has no reason in the audit log.
const CauseEndNotLogged = "end_not_logged"

// CauseBrokerStalled is the Cause of a delivery whose consumer gave up waiting for the broker. The audit log has only
// what followed from that, such as connection_closed.
const CauseBrokerStalled = "broker_stalled"

// ID identifies duplicates. It consists of the group, topic id, partition and offset, separated by slashes. Only the
// group may itself contain slashes.
func (l *Letter) ID() string {
	return l.Group + "/" + l.TopicID.String() + "/" + strconv.Itoa(int(l.Partition)) + "/" +
		strconv.FormatInt(l.Offset, 10)
}

// Strip removes the payload, so that only headers are left.
func (l *Letter) Strip(reason string) {
	l.Payload = Unavailable
	l.Missing = reason
	l.Source = nil
}
