package app

import (
	"cmp"
	"encoding/json"

	"github.com/ackproxy/ackproxy/policy/dlq"
)

// encodeRetryRouting returns settings for a dlq policy that route failed jobs as parsed does, or nil if it has no
// retries. They name no cluster, so they have no credentials.
func encodeRetryRouting(parsed *dlq.Config) json.RawMessage {
	if len(parsed.RetryRoutes()) == 0 {
		return nil
	}

	type object = map[string]any
	describeRetry := func(retry *dlq.Retry) any {
		if retry == nil || retry.To == "" {
			return false
		}
		return object{"to": retry.To}
	}

	rules := []object{}
	for _, rule := range parsed.Rules {
		match := object{"group": rule.Group, "topic": rule.Topic, "principal": rule.Principal}
		described := object{"match": match, "topic": cmp.Or(rule.Target, parsed.Topic)}
		if rule.Retry != nil {
			described["retry"] = describeRetry(rule.Retry)
		}
		rules = append(rules, described)
	}

	encoded, _ := json.Marshal(object{ // it has only strings and Booleans
		"topic":          parsed.Topic,
		"allowed_prefix": parsed.AllowedPrefix,
		"retry":          describeRetry(parsed.Retry),
		"rules":          rules,
	})
	return encoded
}
