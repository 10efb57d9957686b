package join

import (
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/policy"
)

// kafkaErrors has Kafka's names of the error codes, at index code + 1.
var kafkaErrors = func() (names [256]string) {
	for i := range names {
		code := int16(i - 1)
		if e := kerr.TypedErrorForCode(code); e != nil && e.Code == code {
			names[i] = e.Message
		}
	}
	names[0+1] = "NONE"
	names[6+1] = "NOT_LEADER_OR_FOLLOWER" // its name since Kafka 2.6
	return names
}()

// ErrorName returns Kafka's name for an error code, or "" for a code that this release does not know.
func ErrorName(code int16) string {
	if i := int(code) + 1; i >= 0 && i < len(kafkaErrors) {
		return kafkaErrors[i]
	}
	return ""
}

var typeNames = [...]string{
	policy.Gap:     "gap",
	policy.Accept:  "accept",
	policy.Release: "release",
	policy.Reject:  "reject",
	policy.Renew:   "renew",
}

// TypeName returns the name of an acknowledgement type: gap, accept, release, reject, renew, or other(n).
func TypeName(t int8) string {
	if t >= 0 && int(t) < len(typeNames) {
		return typeNames[t]
	}
	return "other(" + strconv.Itoa(int(t)) + ")"
}

// TotalName returns the name for an index of Totals.
func TotalName(i int) string {
	if i < len(typeNames) {
		return typeNames[i]
	}
	return "other"
}

// Edit is what a policy has done to an acknowledgement.
type Edit uint8

// The edits.
const (
	Changed Edit = iota
	Withheld
)

// EditNames has the name of each Edit.
var EditNames = [...]string{Changed: "change", Withheld: "withhold"}

// The anomalies that a join detects.
const (
	MissingInReply  = "partition_missing_in_reply"
	ConflictingAcks = "conflicting_acks"
	DuplicateAck    = "duplicate_ack"
	Undecodable     = "undecodable_share_frame"
	LateAck         = "late_ack"
	NotHeld         = "ack_not_held"
	GapOverRecord   = "gap_over_delivered"
)

// AnomalyNames lists all anomalies.
var AnomalyNames = []string{MissingInReply, ConflictingAcks, DuplicateAck, Undecodable, LateAck, NotHeld, GapOverRecord}
