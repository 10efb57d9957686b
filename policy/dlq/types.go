package dlq

import (
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// These aliases let other modules name the types in Config.
type (
	// TLS has the authorities that a Cluster trusts, and an optional client certificate.
	TLS = kafkaclient.TLS
	// SASL has the credentials for a Cluster.
	SASL = kafkaclient.SASL
	// Pattern matches names: * stands for any text, and ? for any one character.
	Pattern = pattern.Pattern
	// Mistakes collects the validation errors that the Validate methods find. The zero value is ready to use.
	Mistakes = settings.Mistakes
	// Mistake is one validation error.
	Mistake = settings.Mistake
	// Place is the position of a validation error in the configuration.
	Place = settings.Place
)
