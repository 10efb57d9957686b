package policy

import (
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// Interceptor is a dynamic policy (see Chain.Invite) that also decides about requests outside share groups, such as
// Produce. Its methods are called on the request loop and must not wait. Observers get an Outcome of the kind
// GroupRequest for each request that it interferes with.
//
// It may also want ShareFetch. It is then called after Decide, with the whole request, and with the partitions of the
// share session as targets. Only Rules and the codes in Errors count: each fails the fetch of a partition, and not its
// acknowledgements.
type Interceptor interface {
	Policy
	// Intercepts reports whether it wants requests with this API key. They are then buffered.
	Intercepts(key int16) bool
	// Intercept says what happens to r. r.Frame has only the header. r.GroupID is the share group that last fetched
	// or acknowledged over the connection, and r.Leases has what is held over it.
	Intercept(r *Request, targets []Target) Interception
}

// Target is a part of a request that has its own error code in the response: a partition of Produce, a topic of
// Metadata, a key of FindCoordinator. Other requests, and a Metadata for all topics, have one Target without names.
type Target struct {
	Group     string
	Topic     string // empty if the name is not known
	TopicID   codec.UUID
	Partition int32
}

// Interception is what an Interceptor wants to happen. The zero value forwards the request unchanged. The fields that
// Verdict also has mean the same as there.
type Interception struct {
	// Errors has the errors by index of the target. They work for Produce, Metadata, FindCoordinator, InitProducerId
	// and EndTxn. An error from the broker takes precedence.
	Errors                   map[int]TargetError
	DelayForward, DelayReply time.Duration
	Close                    Close
	CloseAfter               int
	Reason                   string
	Rules                    []string
}

// TargetError is the error that a client gets for a Target.
type TargetError struct {
	Code     int16 // not 0
	Message  string
	Withhold bool // do not forward the target; Metadata and FindCoordinator are always forwarded
}

// Interceptor returns the dynamic policy if it wants requests with this API key, or else nil. The Chain may be nil.
func (c *Chain) Interceptor(key int16) Interceptor {
	if c == nil {
		return nil
	}
	if dynamic := c.dynamicPolicy.Load(); dynamic != nil {
		if i, ok := dynamic.policy.(Interceptor); ok && i.Intercepts(key) {
			return i
		}
	}
	return nil
}
