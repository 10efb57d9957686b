package wiring

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// Journal is an observer that stores a request while a policy waits, because what the policy does may outlast a crash.
type Journal interface {
	Deciding(*policy.Outcome)
}

// LeaseHolder is what the proxy puts into Request.Records.
type LeaseHolder interface {
	policy.Leases
	// Everywhere has the member's leases from all brokers.
	Everywhere() policy.Leases
}

// SessionTracker is in Request.Records, too.
type SessionTracker interface {
	// LeftSession returns when the member last removed a partition from its share session, or opened that with a fetch
	// that did not wait. It is zero if it has done neither.
	LeftSession(policy.PartitionID) time.Time
}
