package proxy

import (
	"context"
	"errors"
	"net"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/proxy/internal/admission"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// Protocol errors. Each one closes the connection, is counted by its reason, and names the rule that was broken.
var (
	errTooLarge            = errors.New("frame larger than the limit")
	errCorrelationMismatch = errors.New("response does not match a request")
	errUnreadableResponse  = errors.New("cannot read a response that may contain broker addresses")
	errVersion             = errors.New("request uses a version that was not offered")
	errSASL                = errors.New("SaslHandshake v0 with an unknown mechanism (protocol.sasl_v0)")
	errPolicy              = errors.New("closed by a policy")
	errIdleAtShutdown      = errors.New("closed for the shutdown: the connection was idle")
	errMemberRemoved       = errors.New("closed because its member was removed from the group")
	errAbortedAtShutdown   = errors.New("ackproxy has cut the connection in order to stop")
	errDrainTimeout        = errors.New("still open at the end of the drain (drain.timeout, or a second signal)")
)

// closeReasons are the values of the metric label reason. The first match counts.
var closeReasons = []struct {
	err  error
	name string
}{
	{errUnreadableResponse, "unreadable_answer"}, {relay.ErrBadFrame, "frame"}, {errTooLarge, "frame_limit"},
	{relay.ErrBuffered, "buffer_limit"}, {relay.ErrSlow, "slow"}, {frames.ErrNotKafka, "not_kafka"},
	{errCorrelationMismatch, "correlation"}, {errVersion, "version"}, {errSASL, "sasl_v0"},
	{certs.ErrIdentity, "identity"}, {errDrainTimeout, "drained"}, {errIdleAtShutdown, "parted"},
	{frames.ErrDecision, "decision"}, {errPolicy, "policy"},
	{errAbortedAtShutdown, "drained"}, {topology.ErrRerouted, "rerouted"},
	{admission.ErrPrincipalLimit, "principal_limit"}, {errMemberRemoved, "taken_out"},
}

// closeReason returns the label for the error that ended a connection: a protocol rule, "io" for a socket error, or ""
// for a clean end.
func closeReason(err error) string {
	if err == nil {
		return ""
	}
	for _, r := range closeReasons {
		if errors.Is(err, r.err) {
			return r.name
		}
	}
	return "io"
}

// isDisconnectOrShutdown reports whether err means that a side has closed or that the proxy is stopping, as opposed to
// a broken rule.
func isDisconnectOrShutdown(err error) bool {
	reason := closeReason(err)
	return reason == "io" || reason == "drained" || reason == "parted" || reason == "taken_out"
}

// isExpectedClose reports whether err is an ordinary end of a connection, which is not worth a warning.
func isExpectedClose(err error) bool {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" { // here a time-out or a reset means that a broker cannot be reached
		return errors.Is(err, context.Canceled)
	}
	return relay.IsDisconnect(err) || errors.Is(err, errIdleAtShutdown) || errors.Is(err, errMemberRemoved)
}
