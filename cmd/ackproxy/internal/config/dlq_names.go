package config

import (
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// DLQScheme returns how a policy names its topics.
func DLQScheme(parsed *dlq.Config) dlqname.Scheme {
	scheme := dlqname.Scheme{Prefix: parsed.AllowedPrefix, Templates: []string{parsed.Topic}}
	for _, rule := range parsed.Rules {
		if rule.Target != "" {
			scheme.Templates = append(scheme.Templates, rule.Target)
		}
	}
	return scheme
}
