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

// useScenario puts a file or a built-in scenario into a request.
func useScenario(cmd *cobra.Command, in *app.ArmRequest, name string) error {
	s, text, err := readScenario(cmd, name, in.Narrow)
	if err != nil {
		return err
	}
	in.Name = filepath.Base(name)
	in.Scenario = string(text)
	if err := checkAim(cmd, s, "group", in.Groups, func(m *chaos.Match) []chaos.Pattern { return m.Group }); err != nil {
		return err
	}
	return checkAim(cmd, s, "topic", in.Topics, func(m *chaos.Match) []chaos.Pattern { return m.Topic })
}

// checkAim warns of each rule that names other targets than a flag, because the rule wins. It refuses a flag that no rule follows.
func checkAim(cmd *cobra.Command, s *chaos.Scenario, kind string, flag []string, targets func(*chaos.Match) []chaos.Pattern) error {
	if len(flag) == 0 {
		return nil
	}
	var elsewhere []string
	for i := range s.Rules {
		var others []string
		for _, target := range targets(&s.Rules[i].Match) {
			if !slices.ContainsFunc(flag, func(named string) bool { return chaos.Pattern(named).Match(string(target)) }) {
				others = append(others, string(target))
			}
		}
		if len(others) > 0 {
			elsewhere = append(elsewhere, term.Visible(fmt.Sprintf("the rule %s hits the %s %s", s.Rules[i].Name, kind, strings.Join(others, " and "))))
		}
	}
	if len(elsewhere) == len(s.Rules) {
		return cli.Misused("--%s applies to no rule, because each names its own: %s (remove the flag, or %[1]s from the rules)", kind, strings.Join(elsewhere, "; "))
	}
	for _, text := range elsewhere {
		cmd.PrintErrf("warning: --%s does not apply: %s\n", kind, text)
	}
	return nil
}

// errorPlaces has the rules that --error tries: first those that concern acknowledgements.
var errorPlaces = []string{
	`do: {error: %q}`,
	`do: {top_level_error: %q}`,
	`match: {api: ShareFetch}, do: {top_level_error: %q}`,
	`match: {api: ShareGroupHeartbeat}, phase: response, do: {top_level_error: %q}`,
	`match: {api: Produce}, do: {error: %q}`,
	`match: {api: Produce}, phase: response, do: {error: %q}`,
	`match: {api: Metadata}, do: {error: %q}`,
}

// useError puts a scenario with one error into a request, at the first place where brokers send that error.
func useError(in *app.ArmRequest, code string) error {
	if err := new(chaos.ErrorCode).UnmarshalText([]byte(code)); err != nil {
		return cli.Misused("--error: %w", err)
	}
	if len(in.Groups)+len(in.Topics) == 0 {
		return cli.Misused("--error needs a target: add --group or --topic")
	}
	problem := "brokers do not send it to share consumers or to Produce (a scenario file can name other APIs, or force it)"
	for _, place := range errorPlaces {
		text := fmt.Sprintf("rules: [{name: error, "+place+"}]", code)
		s, m := chaos.Parse([]byte(text))
		if len(m.All) > 0 {
			continue
		}
		if len(in.Topics) > 0 && slices.Contains(s.Rules[0].Match.API, chaos.ShareGroupHeartbeat) {
			problem = "share consumers get it with a heartbeat, which has no topic (write --group without --topic)"
			continue
		}
		in.Narrow(s, m)
		if len(m.All) == 0 {
			in.Name = "error " + strings.ToUpper(code)
			in.Scenario = text
			return nil
		}
		problem = fmt.Sprintf("%s (%s)", m.All[0].Problem, m.All[0].Hint)
	}
	return cli.Misused("--error %s: %s", code, problem)
}
