//go:build !nochaos

package chaos

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// setRequestScenario puts a file or a built-in scenario into a request.
func setRequestScenario(cmd *cobra.Command, in *app.ArmRequest, name string) error {
	s, text, err := readScenario(cmd, name, in.Narrow)
	if err != nil {
		return err
	}

	in.Name = filepath.Base(name)
	in.Scenario = string(text)
	if err := checkFlagAgainstRuleTargets(cmd, s, "group", in.Groups, func(m *chaos.Match) []chaos.Pattern {
		return m.Group
	}); err != nil {
		return err
	}

	return checkFlagAgainstRuleTargets(cmd, s, "topic", in.Topics, func(m *chaos.Match) []chaos.Pattern {
		return m.Topic
	})
}

// checkFlagAgainstRuleTargets warns of each rule that names other targets than a flag, because the rule wins. It
// refuses a flag that no rule follows.
func checkFlagAgainstRuleTargets(
	cmd *cobra.Command,
	s *chaos.Scenario,
	kind string,
	flag []string,
	targets func(*chaos.Match) []chaos.Pattern,
) error {
	if len(flag) == 0 {
		return nil
	}

	var elsewhere []string
	for i := range s.Rules {
		var others []string
		for _, target := range targets(&s.Rules[i].Match) {
			if !slices.ContainsFunc(flag, func(named string) bool {
				return chaos.Pattern(named).Match(string(target))
			}) {
				others = append(others, string(target))
			}
		}

		if len(others) > 0 {
			elsewhere = append(elsewhere,
				term.Visible(fmt.Sprintf("the rule %s hits the %s %s",
					s.Rules[i].Name, kind, strings.Join(others, " and "))))
		}
	}

	if len(elsewhere) == len(s.Rules) {
		return cli.UsageErrorf(
			"--%s applies to no rule, because each names its own: %s (remove the flag, or %[1]s from the rules)",
			kind, strings.Join(elsewhere, "; "))
	}

	for _, text := range elsewhere {
		cmd.PrintErrf("warning: --%s does not apply: %s\n", kind, text)
	}
	return nil
}

// convertErrorFlagToScenario turns --error into a scenario, and prints its warnings.
func convertErrorFlagToScenario(cmd *cobra.Command, in *app.ArmRequest) error {
	warnings, err := in.UseError()
	if err != nil {
		return cli.UsageErrorf("%w", err)
	}
	for _, warning := range warnings {
		cmd.PrintErrf("warning: %s\n", term.Visible(warning))
	}
	return nil
}
