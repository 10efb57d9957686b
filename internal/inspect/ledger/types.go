package ledger

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Balance has each offset of a topic in exactly one class.
type Balance struct {
	Offsets    int64 `json:"offsets"` // the sum of the others
	Accepted   int64 `json:"accepted"`
	DeadLetter int64 `json:"dead_letter"`
	Lost       int64 `json:"lost"`
	Replayed   int64 `json:"replayed,omitempty"` // lost or in doubt, and then replayed to the source topic
	InFlight   int64 `json:"in_flight"`
	Waiting    int64 `json:"waiting"`
	NoRecord   int64 `json:"no_record"`
	Unseen     int64 `json:"unseen"`
	Unknown    int64 `json:"unknown"`

	Unread int64 `json:"-"` // the part of InFlight whose deliveries are newer than the events that were read
}

// Record names a record.
type Record struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// Counts are numbers of records. A record counts once for each delivery. Transaction markers do not count.
type Counts struct {
	Delivered   int64 `json:"delivered"`
	Redelivered int64 `json:"redelivered"` // delivered with a count above 1
	Accepted    int64 `json:"accepted"`    // this and the next two as the broker applied them
	Released    int64 `json:"released"`
	Rejected    int64 `json:"rejected"`
	Refused     int64 `json:"refused"` // the broker refused the acknowledgement
	Expired     int64 `json:"expired"` // the lock expired
	Late        int64 `json:"late"`    // expired, and acknowledged afterwards
	Held        int64 `json:"held"`    // at the end
}

// Range is a range of records (both ends included) that Records lists.
type Range struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"`
	Cause     Cause  `json:"cause"`
	// The fields below are about the delivery that had the cause.
	Principal  *string   `json:"principal"` // nil if nobody has verified one
	Proxy      string    `json:"proxy"`
	ClientID   string    `json:"client_id"`
	MemberID   string    `json:"member_id"`
	Delivery   int       `json:"delivery,omitempty"` // its count
	Time       time.Time `json:"time"`               // when it ended
	DeadLetter bool      `json:"dead_letter"`

	Kind    Outcome `json:"kind"`
	TopicID string  `json:"topic_id"`
	// Uncertain says that the records may have been processed, or may still be delivered.
	Uncertain    bool   `json:"uncertain"`
	AssumedLimit int    `json:"assumed_limit,omitempty"` // the cause holds only with this delivery limit
	ReplayedTo   string `json:"replayed_to,omitempty"`   // topics, separated by commas
}

// Cause says why records were repeated or lost.
type Cause string

// Causes of Repeated.
const (
	CauseLateAck          Cause = "late_ack"          // the lock expired, and the member acknowledged afterwards
	CauseLockExpired      Cause = "lock_expired"      // the lock expired, and no acknowledgement followed
	CauseConnectionClosed Cause = "connection_closed" // the member's connection ended
	CauseSessionClosed    Cause = "session_closed"    // the member closed its session cleanly
	CauseProxyStopped     Cause = "proxy_stopped"
	CauseBrokerClosed     Cause = "broker_closed"
	CauseLeaderChanged    Cause = "leader_changed"
	CauseAckRefused       Cause = "ack_refused" // the broker refused an acknowledgement that came in time
	// the acknowledgement had no response, or its transaction did not commit
	CauseAckUnanswered Cause = "ack_unanswered"
	// a policy withheld or delayed the acknowledgement, or made it a Release
	CausePolicy   Cause = "policy"
	CauseReplayed Cause = "replayed" // the record had been settled, as before a reset of the group
	// no event ends the delivery, as on a killed pod; also a cause of Lost
	CauseEndNotLogged Cause = "end_not_logged"
)

// Causes of OutcomeLost. The first is also the cause of OutcomeRejected.
const (
	CauseRejected       Cause = "rejected"
	CauseDeliveryLimit  Cause = "delivery_limit" // the broker archived the record after its last delivery
	CauseDeadLetterLost Cause = "letter_lost"    // its dead letter was spooled, and never reached its topic
	CauseSkipped        Cause = "skipped"        // the client said that the offset has no record, but it had one
	// archived at the limit, but a member had finished it and accepted it after its lock
	CauseAcceptedLate Cause = "accepted_late"
	CauseTopicDeleted Cause = "topic_deleted" // its topic was deleted before the record was settled
	CauseNoPayload    Cause = "no_payload"    // its dead letter has only headers

	// CauseSkippedInPause is only in lists: after a pause or a restart without a saved start offset, the group began behind the
	// record.
	CauseSkippedInPause Cause = "skipped_in_pause"
)

// Causes of Unseen.
const (
	CauseNotLogged Cause = "not_logged" // a log is missing, a member has no proxy, or the cause is unknown
	CauseDeleted   Cause = "deleted"    // the topic no longer has the records
)

// String returns the form that "ackproxy explain" takes.
func (r *Record) String() string { return fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset) }

const (
	// MinTroubleDuration is how long trouble must last to be more than a blip, which redeliveries are there to bridge.
	MinTroubleDuration = 20 * micros.Second
	// DefaultLock is the brokers' default. It stands in where no event states the lock.
	DefaultLock = 30 * micros.Second
	// MinRecordLocks is the lowest value of group.share.partition.max.record.locks.
	MinRecordLocks = 100
)

// noticeDelay is how long a proxy may take to notice and log the end of a delivery.
const noticeDelay = micros.Duration(story.MaxLapseLogDelay / time.Microsecond)

func eventTime(e *story.Event) micros.Time { return micros.FromTime(e.At()) }

// Span is the time of some trouble.
type Span struct {
	From, To micros.Time
	Ongoing  bool // nothing shows that it has ended
}

// Overlaps reports whether two spans share some time.
func (s Span) Overlaps(o Span) bool {
	return (o.Ongoing || s.From < o.To) && (s.Ongoing || o.From < s.To)
}

// Length returns the time so far.
func (s Span) Length() micros.Duration { return s.To.Sub(s.From) }

// Extended returns the span with a later end.
func (s Span) Extended(by micros.Duration) Span {
	return Span{From: s.From, To: s.To.Add(by), Ongoing: s.Ongoing}
}

// TimeOf returns a time in UTC, and the zero time for 0.
func TimeOf(at micros.Time) time.Time {
	if at == 0 {
		return time.Time{}
	}
	return at.Std().UTC()
}

// Outcome is what has become of a record.
type Outcome string

// The outcomes.
const (
	OutcomeRepeated Outcome = "repeated"
	OutcomeLost     Outcome = "lost"
	OutcomeRejected Outcome = "rejected"
	OutcomeUnseen   Outcome = "unseen"
	OutcomeArchived Outcome = "given_up"
	OutcomeSpooled  Outcome = "spooled" // no event says that its dead letter has left the spool
	OutcomeUnknown  Outcome = "unknown"
	OutcomeReplayed Outcome = "replayed" // it was lost, and a redrive has written it to its topic again
)

// Indexes of sharelag.Ages.
const (
	Age10s = iota
	Age30s
	Age1m
)

// With returns the span that covers both. The zero value covers nothing.
func (s Span) With(o Span) Span {
	return Span{From: Earliest(s.From, o.From), To: max(s.To, o.To), Ongoing: s.Ongoing || o.Ongoing}
}
