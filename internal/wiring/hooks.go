package wiring

import (
	"github.com/ackproxy/ackproxy/policy"
)

// Journal is an observer that stores a request while a policy waits, because what the policy does may outlast a crash.
type Journal interface {
	Deciding(*policy.Outcome)
}
