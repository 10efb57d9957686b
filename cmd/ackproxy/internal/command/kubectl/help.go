package kubectl

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
)

var (
	// suppliedByChart matches the parts of an example that say where the settings and the audit log are.
	suppliedByChart = regexp.MustCompile(
		` (-c|--command-config|--rules|` + strings.Join(suggest.ClusterFlags, "|") + `) \S+| \S*audit\.jsonl\*?`)
	redirection = regexp.MustCompile(` [|>] .*`)
)

// printHelp prints the help of the command, with examples for the plugin.
func (c *call) printHelp() error {
	var help strings.Builder
	c.cmd.SetOut(&help)
	c.cmd.Example = strings.Join(c.adaptExamples(), "\n")
	if err := c.cmd.Help(); err != nil {
		return err
	}

	_, err := fmt.Print(suggest.InText(help.String()), flagsHelp)
	return err
}

// adaptExamples leaves out the examples that the plugin would refuse.
func (c *call) adaptExamples() (examples []string) {
	for line := range strings.SplitSeq(c.cmd.Example, "\n") {
		command, isCommand := strings.CutPrefix(suppliedByChart.ReplaceAllString(line, ""), "  ackproxy ")
		if !isCommand {
			continue
		}

		parsed, err := parseCall(c.newRoot, strings.Fields(redirection.ReplaceAllString(command, "")))
		if err != nil || parsed.isProbe() || parsed.refuseLocalInput() != nil {
			continue
		}

		example := "  " + suggest.Command() + " " + command
		if !slices.Contains(examples, example) {
			examples = append(examples, example)
		}
	}
	return examples
}
