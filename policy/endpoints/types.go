package endpoints

import (
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// These aliases let other modules name the types in a Rule.
type (
	// Network is a network such as 10.0.0.0/8, or a single address.
	Network = pattern.Network
	// Pattern matches names: * stands for any text, and ? for any one character.
	Pattern = pattern.Pattern
	// Port is a TCP port.
	Port = settings.Port
)
