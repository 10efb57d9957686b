package chaos

import (
	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// These aliases let other modules name the types in a Rule. UnmarshalText sets the ranges, ErrorCode and Network.
type (
	// ErrorCode is a Kafka error. The zero value is no error.
	ErrorCode = errorCode
	// Presence says whether a request must have acknowledgements.
	Presence = presence
	// AckType is a type of acknowledgement that a rule matches.
	AckType = match.Type
	// OffsetRange is a range of offsets, such as 1000..2000.
	OffsetRange = match.Offsets
	// CountRange is a range of delivery counts, such as 1..3.
	CountRange = match.Counts
	// TimeRange is a period since the scenario was armed, such as 10s..5m.
	TimeRange = period
	// Probability is greater than 0 and at most 1. 0 means that it is not set.
	Probability = chance
	// Network is a network such as 10.0.0.0/8, or a single address.
	Network = pattern.Network
	// Pattern matches names: * stands for any text, and ? for any one character.
	Pattern = pattern.Pattern
)
