package wiring

import (
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// LeaseReasons has the value of lease.reason for each policy.LapseReason. Dead letters have the same.
var LeaseReasons = [...]string{
	policy.LockExpired: event.ReasonLockTimeout, policy.SessionClosed: event.ReasonSessionClosed,
	policy.ConnectionClosed: event.ReasonConnectionClosed, policy.ProxyStopped: event.ReasonProxyStopped,
	policy.Redelivered: event.ReasonRedelivered, policy.BrokerClosed: event.ReasonBrokerClosed,
	policy.LeaderChanged: event.ReasonLeaderChanged,
}
