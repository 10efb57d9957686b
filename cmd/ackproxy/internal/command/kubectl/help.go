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
func (i *invocation) printHelp() error {
	var help strings.Builder
	i.cmd.SetOut(&help)
	i.cmd.Example = strings.Join(i.adaptExamples(), "\n")
	if err := i.cmd.Help(); err != nil {
		return err
	}

	_, err := fmt.Print(suggest.InText(help.String()), flagsHelp)
	return err
}

// adaptExamples leaves out the examples that the plugin would refuse.
func (i *invocation) adaptExamples() (examples []string) {
	for line := range strings.SplitSeq(i.cmd.Example, "\n") {
		command, isCommand := strings.CutPrefix(suppliedByChart.ReplaceAllString(line, ""), "  ackproxy ")
		if !isCommand {
			continue
		}

		parsed, err := parseInvocation(i.newRoot, strings.Fields(redirection.ReplaceAllString(command, "")))
		if err != nil || parsed.isHealthProbe() || parsed.refuseLocalInput() != nil {
			continue
		}

		example := "  " + suggest.Command() + " " + command
		if !slices.Contains(examples, example) {
			examples = append(examples, example)
		}
	}

	return examples
}
