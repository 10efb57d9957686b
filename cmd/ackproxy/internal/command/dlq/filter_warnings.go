package dlq

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// globSyntax matches what a filter shares with a regular expression: a class without a count, and an escaped character
// that is no letter.
var globSyntax = regexp.MustCompile(`\\[^\w.]|\[[^\]]*\]([^+{]|$)`)

// warnOfRegexpsInFilters names the filters that would select nothing, or with != everything.
func warnOfRegexpsInFilters(cmd *cobra.Command, terms []string) {
	for _, term := range terms {
		key, value, _ := strings.Cut(term, "=")
		key = strings.TrimSuffix(strings.TrimSuffix(key, "!"), ".in")
		rest := strings.ReplaceAll(globSyntax.ReplaceAllString(value, "x$1"), `\.`, ".")
		if key == "template" && strings.Contains(strings.ReplaceAll(value, "<*>", ""), "*") {
			cmd.PrintErrf("warning: the filter %q has no wildcards (for these, write message=)\n", term)
		}
		if key != "template" && pattern.DescribeRegexp(key, pattern.Pattern(rest)) != "" {
			cmd.PrintErrf("warning: the filter %q looks like a regular expression, but is not read as one "+
				"(the only wildcards are * for any text, ? for one character, and [a-z])\n", term)
		}
	}
}
