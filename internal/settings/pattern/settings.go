package pattern

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Possible reports an error if the pattern can match none of the possible values. all are patterns for these values.
func (p Pattern) Possible(m *settings.Mistakes, key, problem, hint string, all ...Pattern) {
	if !m.Has(key) && !slices.ContainsFunc(all, p.Meets) {
		m.Add(key, fmt.Sprintf("%q matches %s", p, problem), hint)
	}
}

// Principal reports an error if the pattern can match no principal.
func (p Pattern) Principal(m *settings.Mistakes, key string) {
	p.Possible(m, key, "no principal: a principal looks like User:alice, or is empty without authentication",
		"write User:alice, or User:*", "User:*", "AWSAccessKeyId:*", "")
}
