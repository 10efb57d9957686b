package policy

import "github.com/ackproxy/ackproxy/codec"

// Host is what a proxy offers to its policies and observers. No field is nil, and no function waits.
type Host struct {
	// TopicName returns the name of a topic. Share requests have only topic ids.
	TopicName func(codec.UUID) (name string, ok bool)
	// ExpectsTopicName reports whether TopicName may soon know a name that it does not know now.
	ExpectsTopicName func(codec.UUID) bool
	// DeliveryLimit returns the limit of a group, if a policy has read it from the brokers.
	DeliveryLimit func(group string) (limit int, known bool)
	// DeadLettered tells the audit logs about dead letters that no verdict names.
	DeadLettered func(DeadLetterReport)
}

// Attacher is a policy or an observer that needs its Host. proxy.New calls Attach once, before the first request.
type Attacher interface {
	Attach(Host)
}
