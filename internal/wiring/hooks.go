package wiring

import (
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

// These are all the interfaces that the proxy and its chain find in a policy or an observer by type assertion. A type
// that loses a method still works, but worse. So each type declares what it implements, as does each wrapper of one:
//
//	var _ chainhook.RecordReader = (*Policy)(nil)
//
// Package plugins/sdk documents what a plugin can add to them.
var (
	// Other modules can implement these.

	_ policy.Attacher       // gets its Host
	_ policy.Observer       // sees acknowledgements with the broker's response
	_ policy.IntentObserver // and before they are forwarded
	_ policy.LeaseObserver  // and deliveries, and their ends
	_ policy.Interceptor    // decides about requests outside share groups
	_ policy.EndpointPolicy // chooses the addresses of brokers

	// These are for the built-in policies, and for the host of plugins.

	_ Journal
	_ DeadLetterLog
	_ DeliveryLimitReader
	_ requestcount.Observer
	_ chainhook.RuleSet[policy.Request]
	_ chainhook.RecordReader
	_ chainhook.DeadLetterWriter
	_ chainhook.OptionalObserver
	_ chainhook.GroupHolder
	_ chainhook.Interrupter
)

// Journal is an observer that stores a request while a policy waits, because what the policy does may outlast a crash.
type Journal interface {
	Deciding(*policy.Outcome)
}

// DeadLetterLog is an observer that gets what policies give to Host.DeadLettered.
type DeadLetterLog interface {
	DeadLettered(policy.DeadLetterReport)
}

// DeliveryLimitReader is a policy that answers Host.DeliveryLimit, because it has credentials for the brokers.
type DeliveryLimitReader interface {
	DeliveryLimit(group string) (limit int, known bool)
}
