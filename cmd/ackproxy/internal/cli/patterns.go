package cli

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// WarnOfRegexps warns of each value of a flag that is written as a regular expression. kind says what the values name,
// such as group or topic.
func WarnOfRegexps(cmd *cobra.Command, flag, kind string, values ...string) {
	for _, value := range values {
		if problem := pattern.DescribeRegexp(kind, pattern.Pattern(value)); problem != "" {
			cmd.PrintErrf("warning: %s: %s (%s)\n", flag, problem, pattern.RegexpHint)
		}
	}
}
