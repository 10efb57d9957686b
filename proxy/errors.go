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
	errTooLarge  = errors.New("frame larger than the limit")
	errOutOfStep = errors.New("response does not match a request")
	errUnread    = errors.New("cannot read a response that may contain broker addresses")
	errVersion   = errors.New("request uses a version that was not offered")
	errSASL      = errors.New("SaslHandshake v0 with an unknown mechanism (protocol.sasl_v0)")
	errPolicy    = errors.New("closed by a policy")
	errParted    = errors.New("closed for the shutdown: the connection was idle")
	errTakenOut  = errors.New("closed because its member was removed from the group")
	errGivenUp   = errors.New("ackproxy has cut the connection in order to stop")
	errDrained   = errors.New("still open at the end of the drain (drain.timeout, or a second signal)")
)

// reasons are the values of the metric label reason. The first match counts.
var reasons = []struct {
	err  error
	name string
}{
	{errUnread, "unreadable_answer"}, {relay.ErrBadFrame, "frame"}, {errTooLarge, "frame_limit"}, {relay.ErrBuffered, "buffer_limit"}, {relay.ErrSlow, "slow"}, {frames.ErrNotKafka, "not_kafka"},
	{errOutOfStep, "correlation"}, {errVersion, "version"}, {errSASL, "sasl_v0"}, {certs.ErrIdentity, "identity"}, {errDrained, "drained"}, {errParted, "parted"}, {frames.ErrDecision, "decision"}, {errPolicy, "policy"},
	{errGivenUp, "drained"}, {topology.ErrRerouted, "rerouted"}, {admission.ErrPrincipalLimit, "principal_limit"}, {errTakenOut, "taken_out"},
}

// reason returns the label for the error that ended a connection: a protocol rule, "io" for a socket error, or "" for a
// clean end.
func reason(err error) string {
	if err == nil {
		return ""
	}
	for _, r := range reasons {
		if errors.Is(err, r.err) {
			return r.name
		}
	}
	return "io"
}

// gone reports whether err means that a side has closed or that the proxy is stopping, as opposed to a broken rule.
func gone(err error) bool {
	why := reason(err)
	return why == "io" || why == "drained" || why == "parted" || why == "taken_out"
}

// everyday reports whether err is an ordinary end of a connection, which is not worth a warning.
func everyday(err error) bool {
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" { // here a time-out or a reset means that a broker cannot be reached
		return errors.Is(err, context.Canceled)
	}
	return relay.IsDisconnect(err) || errors.Is(err, errParted) || errors.Is(err, errTakenOut)
}
