package live

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// newGroupMatcher returns the test for the values of --group. They are patterns as in the rules of policies.
func newGroupMatcher(patterns []string) (func(group string) bool, error) {
	var included, excluded []dlq.Pattern
	for _, text := range patterns {
		pattern, negated := strings.CutPrefix(strings.TrimSpace(text), "!")
		switch {
		case pattern == "":
			return nil, cli.UsageErrorf("--group: a pattern is empty (write a name, 'billing-*' or '!billing-*')")
		case negated:
			excluded = append(excluded, dlq.Pattern(pattern))
		default:
			included = append(included, dlq.Pattern(pattern))
		}
	}

	return func(group string) bool {
		matches := func(p dlq.Pattern) bool { return p.Match(group) }
		return (included == nil || slices.ContainsFunc(included, matches)) && !slices.ContainsFunc(excluded, matches)
	}, nil
}

// isPatternSeparator reports whether a character of --group is no part of a pattern.
func isPatternSeparator(c rune) bool { return c == ',' || c == '!' || c == ' ' }
