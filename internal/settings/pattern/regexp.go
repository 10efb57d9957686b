package pattern

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// RegexpHint says what to write in place of a regular expression.
const RegexpHint = "the only wildcards are * for any text and ? for one character, as in orders-*"

// regexpSyntax matches what regular expressions have, and names hardly ever. It leaves out pay.*, com.acme.Worker$,
// worker[1] and CORP\dave.
var regexpSyntax = regexp.MustCompile(strings.Join([]string{
	`^\^`,                         // ^billing
	`(^|[-_:/=@.)\]])\.[*?]`,      // orders-.*
	`\.\+`,                        // orders.+
	`(\.\*|[+)\]])\$$`,            // orders.*$
	`\\[dwsDWS]([-+*?{$\\)\]]|$)`, // billing-\d+
	`\\[.-]`,                      // com\.acme
	`\[[^\]]*(\d-\d|a-z|A-Z|a-f)[^\]]*\]|\][+{]`, // billing-[0-9]
	`\([^)]*\|[^)]*\)|\(\?`,                      // billing-(eu|us), (?i)billing
}, "|"))

// DescribeRegexp returns the problem of a pattern that is written as a regular expression, or "". kind is the name of
// its setting, such as group, or groups for a list.
func DescribeRegexp(kind string, p Pattern) (problem string) {
	var operators string // principals, keys and headers may have any of them, as in User:auth0|123
	switch strings.TrimSuffix(kind, "s") {
	case "topic":
		operators = `|^$+\()[]{}`
	case "group", "client_id", "member", "proxy", "listener":
		operators = "|"
	}

	if !strings.ContainsAny(string(p), operators) && !regexpSyntax.MatchString(string(p)) {
		return ""
	}
	return fmt.Sprintf("%q looks like a regular expression, but is not read as one", p)
}

// WarnOfRegexps warns of the regular expressions in the settings below key. They are no errors, because a name can look
// like one, and a running configuration must start again.
func WarnOfRegexps(m *settings.Mistakes, key string, bySetting map[string][]Pattern) {
	for _, setting := range slices.Sorted(maps.Keys(bySetting)) {
		for _, p := range bySetting[setting] {
			if problem := DescribeRegexp(setting, p); problem != "" {
				m.Warn(settings.Join(key, setting), problem, RegexpHint)
			}
		}
	}
}
