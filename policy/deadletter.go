package policy

import "github.com/ackproxy/ackproxy/codec"

// DeadLetter says that the records First to Last (both included) of a partition have dead letters, and that these are
// durable.
type DeadLetter struct {
	TopicID     codec.UUID // the source topic
	Partition   int32
	First, Last int64

	Topic   string // the dead-letter topic
	Spooled bool   // the dead letters wait on the proxy's disk; otherwise a broker has them
	// "full" if the dead letters have key, value and headers; otherwise a word such as "unavailable"
	Payload       string
	PayloadReason string // why the payload is not full, or AlreadyDeadLetter or FailedRound
	Lost          bool   // only in a DeadLetterReport: the dead letters were spooled, and will never reach their topic
	Policy        string // the policy that wrote the dead letters; a chain sets it
}

// AlreadyDeadLetter in DeadLetter.PayloadReason says that the policy wrote nothing, because the records are themselves
// dead letters in DeadLetter.Topic.
const AlreadyDeadLetter = "already_dead_letter"

// FailedRound in DeadLetter.PayloadReason says that the records are copies that a scheduled retry has sent, so their
// jobs have failed before. The payload of such dead letters is full.
const FailedRound = "failed_round"

// DeadLetterReport describes dead letters that no verdict names: they were written after a last delivery lapsed, or
// they changed on their way out of a spool, or were lost from it. It replaces earlier reports about the same dead
// letters.
type DeadLetterReport struct {
	DeadLetter
	Group, Member string
	SourceTopic   string // name of the records' topic; may be empty
	DeliveryCount int16  // count of the delivery that caused the dead letters; 0 if unknown
}
