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
	NumStates
)

var stateNames = [NumStates]string{event.VerdictAccepted, event.VerdictRefused, event.VerdictUnknown,
	event.VerdictNotSent}

// String returns the name of the state in lines and metrics.
func (s State) String() string { return stateNames[s] }

// Responder is the value of verdict.answered_by.
type Responder uint8

// The values of Responder.
const (
	Nobody Responder = iota
	Broker
	Proxy
)

// Verdict is the response to what an event is about.
type Verdict struct {
	State     State
	Partition bool // the scope is the partition; false: the whole request
	By        Responder
	Code      int16
	Message   string
	Reason    string // why there is no error code; if it is set, Code and Message have no meaning
}

const (
	closedByPolicy = "closed_by_policy"
	replyLost      = "reply_lost"
)

// wasClosedBeforeForwarding reports whether the connection was closed before the request was forwarded.
func wasClosedBeforeForwarding(exchange *record.Exchange) bool {
	return exchange.Decision != nil && exchange.Decision.Close == policy.CloseBefore &&
		exchange.Reply.State == policy.Lost
}

// ResponseReachesClient reports whether the client gets the whole response.
func ResponseReachesClient(d *policy.Decision) bool {
	return d.Close == policy.CloseNever || d.Close == policy.CloseReplied
}

// requestVerdict evaluates the top level of the response. If the result is accepted, the rows for the partitions
// decide.
func requestVerdict(r *record.Record) Verdict {
	exchange := &r.Exchange
	reply := &exchange.Reply
	switch {
	case wasClosedBeforeForwarding(exchange) && exchange.Decision.Gone:
		return Verdict{State: NotSent, By: Proxy, Reason: "connection_ended"}
	case wasClosedBeforeForwarding(exchange):
		return Verdict{State: NotSent, By: Proxy, Reason: closedByPolicy}
	case exchange.Decision != nil && exchange.Decision.Refused:
		return proxyRefusalVerdict(exchange)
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

// proxyRefusalVerdict is for a request to which the proxy has responded in place of the broker.
func proxyRefusalVerdict(exchange *record.Exchange) Verdict {
	d := exchange.Decision
	switch {
	case exchange.Reply.State != policy.Answered:
		return Verdict{State: NotSent, Reason: replyLost}
	case !ResponseReachesClient(d) || len(d.Replies) == 0:
		return Verdict{State: NotSent, Reason: closedByPolicy}
	}
	return Verdict{State: NotSent, By: Proxy, Code: d.Replies[0].ErrorCode, Message: d.Replies[0].Message}
}

// partitionVerdict returns the response for one partition. If the top level was refused or is unknown, that applies.
// Otherwise the partition's row decides.
func partitionVerdict(topLevel Verdict, e *partitionEntry) Verdict {
	switch {
	case topLevel.State != Accepted:
		return topLevel
	case e.row == nil:
		return Verdict{State: Unknown, Partition: true, Reason: MissingInReply}
	case e.row.ErrorCode != 0:
		return Verdict{State: Refused, Partition: true, By: Broker, Code: e.row.ErrorCode, Message: e.row.ErrorMessage}
	}
	return Verdict{State: Accepted, Partition: true, By: Broker, Message: e.row.ErrorMessage}
}

// withheldVerdict returns what the client was told about withheld acknowledgements. An error from the broker takes
// precedence over the policy's code.
func withheldVerdict(topLevel Verdict, d *policy.Decision, e *partitionEntry) Verdict {
	switch {
	case topLevel.State == Unknown:
		return Verdict{State: NotSent, Partition: true, Reason: topLevel.Reason}
	case !ResponseReachesClient(d):
		return Verdict{State: NotSent, Partition: true, Reason: closedByPolicy}
	case topLevel.State == Refused:
		return Verdict{State: NotSent, By: Broker, Code: topLevel.Code, Message: topLevel.Message}
	case e.hasBrokerError():
		return Verdict{State: NotSent, Partition: true, By: Broker, Code: e.row.ErrorCode, Message: e.row.ErrorMessage}
	}
	return Verdict{State: NotSent, Partition: true, By: Proxy, Code: e.edited.Code()}
}
