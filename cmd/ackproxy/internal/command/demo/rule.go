package demo

import (
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// retryPolicy gives each rejected refund a second delivery.
var retryPolicy = config.Policy{Name: config.Rules, Builtin: config.Rules, Config: []byte(`{"rules": [
	{"name": "retry-refunds", "match": {"topic": "refunds", "type": "reject", "delivery_count": 1}, "do": {"change": "release"}}]}`)}
