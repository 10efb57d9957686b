package join

import (
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// State is the value of verdict.state.
type State uint8

// The states.
const (
	Accepted State = iota
	Refused
	Unknown
	NotSent // the acknowledgement was not forwarded to the broker
	States
)

var stateNames = [States]string{event.VerdictAccepted, event.VerdictRefused, event.VerdictUnknown, event.VerdictNotSent}

// String returns the name of the state in lines and metrics.
func (s State) String() string { return stateNames[s] }

// Answerer is the value of verdict.answered_by.
type Answerer uint8

// The values of Responder.
const (
	Nobody Answerer = iota
	Broker
	Proxy
)

// Verdict is the answer to what an event is about.
type Verdict struct {
	State     State
	Partition bool // the scope is the partition; false: the whole request
	By        Answerer
	Code      int16
	Message   string
	Reason    string // why there is no error code; if it is set, Code and Message have no meaning
}

const (
	closedByPolicy = "closed_by_policy"
	replyLost      = "reply_lost"
)

// closedBefore reports whether the connection was closed before the request was forwarded.
func closedBefore(x *record.Exchange) bool {
	return x.Decision != nil && x.Decision.Close == policy.CloseBefore && x.Reply.State == policy.Lost
}

// ReachesClient reports whether the client gets the whole answer.
func ReachesClient(d *policy.Decision) bool {
	return d.Close == policy.CloseNever || d.Close == policy.CloseReplied
}

// requestVerdict evaluates the top level of the answer. If the result is accepted, the rows for the partitions decide.
func requestVerdict(r *record.Record) Verdict {
	x := &r.Exchange
	reply := &x.Reply
	switch {
	case closedBefore(x) && x.Decision.Gone:
		return Verdict{State: NotSent, By: Proxy, Reason: "connection_ended"}
	case closedBefore(x):
		return Verdict{State: NotSent, By: Proxy, Reason: closedByPolicy}
	case x.Decision != nil && x.Decision.Refused:
		return refusedVerdict(x)
	case reply.State == policy.Lost:
		return Verdict{State: Unknown, Reason: replyLost}
	case reply.State == policy.Unreadable:
		return Verdict{State: Unknown, Reason: "reply_unreadable"}
	case reply.Received.IsZero() && r.Origin != "":
		return Verdict{State: Unknown, Reason: "proxy_killed"}
	case reply.Received.IsZero():
		return Verdict{State: Unknown, Reason: "reply_not_seen"}
	case reply.ErrorCode != 0:
		return Verdict{State: Refused, By: Broker, Code: reply.ErrorCode, Message: reply.ErrorMessage}
	}
	return Verdict{State: Accepted, By: Broker, Message: reply.ErrorMessage}
}

// refusedVerdict is for a request that the proxy has answered in place of the broker.
func refusedVerdict(x *record.Exchange) Verdict {
	d := x.Decision
	switch {
	case x.Reply.State != policy.Answered:
		return Verdict{State: NotSent, Reason: replyLost}
	case !ReachesClient(d) || len(d.Replies) == 0:
		return Verdict{State: NotSent, Reason: closedByPolicy}
	}
	return Verdict{State: NotSent, By: Proxy, Code: d.Replies[0].ErrorCode, Message: d.Replies[0].Message}
}

// partitionVerdict returns the answer for one partition. If the top level was refused or is unknown, that applies.
// Otherwise the partition's row decides.
func partitionVerdict(top Verdict, e *entry) Verdict {
	switch {
	case top.State != Accepted:
		return top
	case e.row == nil:
		return Verdict{State: Unknown, Partition: true, Reason: MissingInReply}
	case e.row.ErrorCode != 0:
		return Verdict{State: Refused, Partition: true, By: Broker, Code: e.row.ErrorCode, Message: e.row.ErrorMessage}
	}
	return Verdict{State: Accepted, Partition: true, By: Broker, Message: e.row.ErrorMessage}
}

// withheldVerdict returns what the client was told about withheld acknowledgements. An error from the broker takes
// precedence over the policy's code.
func withheldVerdict(top Verdict, d *policy.Decision, e *entry) Verdict {
	switch {
	case top.State == Unknown:
		return Verdict{State: NotSent, Partition: true, Reason: top.Reason}
	case !ReachesClient(d):
		return Verdict{State: NotSent, Partition: true, Reason: closedByPolicy}
	case top.State == Refused:
		return Verdict{State: NotSent, By: Broker, Code: top.Code, Message: top.Message}
	case e.refused():
		return Verdict{State: NotSent, Partition: true, By: Broker, Code: e.row.ErrorCode, Message: e.row.ErrorMessage}
	}
	return Verdict{State: NotSent, Partition: true, By: Proxy, Code: e.edited.Code()}
}
