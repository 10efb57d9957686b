package story

// State is the state of a record in a group.
type State string

// States. There is none for records that were never delivered, because no log has them.
const (
	Acquired     State = "acquired"      // a member holds it
	Accepted     State = "accepted"      // the broker accepted the Accept
	Released     State = "released"      // will be delivered again
	Lapsed       State = "lapsed"        // not acknowledged in time; will be delivered again
	Rejected     State = "rejected"      // without a dead letter in the log
	DeadLettered State = "dead_lettered" // rejected or archived by the broker, with a dead letter
	Archived     State = "archived"      // archived by the broker
	NoRecord     State = "no_record"     // the offset has a transaction marker, or its record was compacted away
	Unknown      State = "unknown"
)

// Settled reports whether the group will never receive the record again.
func (s State) Settled() bool {
	return s == Accepted || s == Rejected || s == DeadLettered || s == Archived || s == NoRecord
}

// Waiting reports whether the record waits for its next delivery.
func (s State) Waiting() bool { return s == Released || s == Lapsed }

// Cause says why a state is Unknown.
type Cause uint8

// The causes.
const (
	NoCause         Cause = iota
	Unanswered            // the broker may have applied an acknowledgement or not
	InTransaction         // the acknowledgement counts only if its transaction commits
	NotHeld               // the broker reported no error to a member that no longer held the record
	BrokerGone            // the broker closed the connection during the last delivery
	EventsMissing         // see the story's Gaps
	AmbiguousOrder        // the group was reset, and the clocks cannot tell which delivery came after that
	Deleted               // the record waited for a redelivery, and its partition no longer has it
	UnansweredFetch       // the record waited for a redelivery, and a fetch without a response may have taken its last
	TopicGone             // the record was not settled, and the brokers no longer have its topic
	SettledUnseen         // the record waited for a redelivery, and the brokers call it settled
	LeaderChanged         // the partition got a new leader during the last delivery
)

// String returns the name of the cause in JSON.
func (c Cause) String() string {
	return [...]string{
		"", "unanswered", "in_transaction", "not_held", "broker_closed", "lines_missing", "ambiguous_order", "deleted",
		"unanswered_fetch", "topic_gone", "settled_unseen", "leader_changed",
	}[c]
}
