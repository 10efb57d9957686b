package app

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// warnOfRegexpsInRule returns the warnings about the match of a policy's rule, as joined errors.
func warnOfRegexpsInRule(index int, bySetting map[string][]pattern.Pattern) error {
	var found settings.Mistakes
	pattern.WarnOfRegexps(&found, fmt.Sprintf("rules[%d].match", index), bySetting)
	return (&settings.Mistakes{All: found.Warnings}).Err()
}

func warnOfRegexpsInDLQRules(rules []dlq.Rule) (warnings error) {
	for i, r := range rules {
		warnings = errors.Join(warnings, warnOfRegexpsInRule(i, map[string][]pattern.Pattern{
			"group": {r.Match.Group}, "topic": {r.Match.Topic}, "principal": {r.Match.Principal},
		}))
	}
	return warnings
}
