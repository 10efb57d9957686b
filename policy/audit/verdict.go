package audit

import (
	"bytes"
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// state is the value of verdict.state.
type state uint8

const (
	accepted state = iota
	refused
	unknown
	notSent // the acknowledgement was not forwarded to the broker
	states
)

var stateNames = [states]string{"accepted", "refused", "unknown", "not_sent"}

// answerer is the value of verdict.answered_by.
type answerer uint8

const (
	nobody answerer = iota
	broker
	proxy
)

// answererTexts has the JSON for it, up to the error code.
var answererTexts = [...]string{
	nobody: `,"answered_by":null,"error_code":`, broker: `,"answered_by":"broker","error_code":`, proxy: `,"answered_by":"proxy","error_code":`,
}

// verdict is the answer to what an event is about.
type verdict struct {
	state     state
	partition bool // the scope is the partition; false: the whole request
	by        answerer
	code      int16
	message   string
	reason    string // why there is no error code; if it is set, code and message have no meaning
}

// closedBefore reports whether the connection was closed before the request was forwarded.
func closedBefore(o *policy.Outcome) bool {
	return o.Decision != nil && o.Decision.Close == policy.CloseBefore && o.Reply.State == policy.Lost
}

// requestVerdict evaluates the top level of the answer. If the result is accepted, the rows for the partitions decide.
func requestVerdict(o *policy.Outcome) verdict {
	r := &o.Reply
	switch {
	case closedBefore(o) && o.Decision.Gone:
		return verdict{state: notSent, by: proxy, reason: "connection_ended"}
	case closedBefore(o):
		return verdict{state: notSent, by: proxy, reason: closedByPolicy}
	case o.Decision != nil && o.Decision.Refused:
		return refusedVerdict(o)
	case r.State == policy.Lost:
		return verdict{state: unknown, reason: "reply_lost"}
	case r.State == policy.Unreadable:
		return verdict{state: unknown, reason: "reply_unreadable"}
	case r.Received.IsZero(): // a zero Reply: nobody knows the answer
		return verdict{state: unknown, reason: "reply_not_seen"}
	case r.ErrorCode != 0:
		return verdict{state: refused, by: broker, code: r.ErrorCode, message: r.ErrorMessage}
	}
	return verdict{state: accepted, by: broker, message: r.ErrorMessage}
}

// refusedVerdict is for a request that the proxy has answered in place of the broker.
func refusedVerdict(o *policy.Outcome) verdict {
	switch d := o.Decision; {
	case o.Reply.State != policy.Answered:
		return verdict{state: notSent, reason: "reply_lost"}
	case !reachesClient(d) || len(d.Replies) == 0:
		return verdict{state: notSent, reason: closedByPolicy}
	default:
		return verdict{state: notSent, by: proxy, code: d.Replies[0].ErrorCode, message: d.Replies[0].Message}
	}
}

// partitionVerdict returns the answer for one partition. If the top level was refused or is unknown, that applies.
// Otherwise the partition's row decides.
func partitionVerdict(top verdict, e *entry) verdict {
	switch {
	case top.state != accepted:
		return top
	case !e.answered:
		return verdict{state: unknown, partition: true, reason: missingInReply}
	case e.code != 0:
		return verdict{state: refused, partition: true, by: broker, code: e.code, message: e.message}
	}
	return verdict{state: accepted, partition: true, by: broker, message: e.message}
}

const closedByPolicy = "closed_by_policy"

// withheldVerdict returns what the client was told about withheld acknowledgements. An error from the broker takes
// precedence over the policy's code.
func withheldVerdict(o *policy.Outcome, top *verdict, e *entry) verdict {
	v := verdict{state: notSent, partition: true}
	switch {
	case top.state == unknown:
		v.reason = top.reason
	case !reachesClient(o.Decision):
		v.reason = closedByPolicy
	case top.state == refused:
		v.partition, v.by, v.code, v.message = false, broker, top.code, top.message
	case e.code != 0:
		v.by, v.code, v.message = broker, e.code, e.message
	default:
		v.by, v.code = proxy, e.edited.Code()
	}
	return v
}

// reachesClient reports whether the client gets the whole answer.
func reachesClient(d *policy.Decision) bool {
	return d.Close == policy.CloseNever || d.Close == policy.CloseReplied
}

// The anomalies that this package detects.
const (
	missingInReply  = "partition_missing_in_reply"
	conflictingAcks = "conflicting_acks"
	duplicateAck    = "duplicate_ack"
	undecodable     = "undecodable_share_frame"
	lateAck         = "late_ack"
	notHeld         = "ack_not_held"
	gapOverRecord   = "gap_over_delivered"
)

var anomalyNames = []string{missingInReply, conflictingAcks, duplicateAck, undecodable, lateAck, notHeld, gapOverRecord}

func sameBatches(a, b []ackBatch) bool {
	return slices.EqualFunc(a, b, func(x, y ackBatch) bool {
		return x.first == y.first && x.last == y.last && bytes.Equal(x.types, y.types)
	})
}
