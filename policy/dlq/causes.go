package dlq

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	messageEndNotLogged  = letter.MessageAtLimit + " The proxy was killed during the last attempt."
	messageBrokerStalled = letter.MessageAtLimit +
		" The consumer's connection closed during the last attempt, while the broker did not respond."
)

// lapseMessages say in words how a last delivery has ended.
var lapseMessages = map[policy.LapseReason]string{
	policy.LockExpired:      "The lock of the last attempt expired: the consumer hung, or was too slow.",
	policy.SessionClosed:    "The consumer closed its session during the last attempt.",
	policy.ConnectionClosed: "The consumer's connection closed during the last attempt, as after a crash.",
	policy.ProxyStopped:     "The proxy stopped during the last attempt.",
	policy.BrokerClosed:     "The broker closed the connection during the last attempt.",
	policy.LeaderChanged:    "The partition's leader changed during the last attempt.",
}

// describeLapse returns the cause and the message of a dead letter.
func describeLapse(l *policy.Lapse) (cause, message string) {
	words, isKnown := lapseMessages[l.Why]
	if !isKnown { // a plugin's proxy may be newer
		return "", letter.MessageAtLimit
	}

	cause = wiring.LeaseReasons[l.Why]
	if l.BrokerStalled && !slices.Contains(blamelessCauses, cause) {
		return letter.CauseBrokerStalled, messageBrokerStalled
	}
	return cause, letter.MessageAtLimit + " " + words
}
