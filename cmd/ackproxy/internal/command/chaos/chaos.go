//go:build !nochaos

// Package chaos is the command "ackproxy chaos", which tests consumers with injected faults. Start with testCommand.
package chaos

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/files"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "chaos",
		Short: "Test share consumers with injected faults",
		Long: `Test share consumers with injected faults, such as refused acknowledgements, lost responses, expired
locks and crashes.

"ackproxy chaos test" starts a broker and your consumer, and needs no cluster.
"ackproxy chaos serve" starts a broker and a proxy for your own tests.
"ackproxy chaos arm" injects faults into a running proxy.`,
		Example: `  ackproxy chaos test lost-replies -- ./my-consumer --bootstrap {bootstrap}
  ackproxy chaos arm lock-expiry --for 10m --group billing-canary`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	cmd.AddCommand(newChaosTestCmd(), newChaosServeCmd(), newChaosListCmd(), newChaosArmCmd(), newChaosStatusCmd(),
		newChaosOffCmd())
	return cmd
}

func newChaosListCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "list [NAME]",
		Short: "List the built-in scenarios, or print one",
		Long: `List the built-in scenarios. With a NAME, print that scenario: save it to a file to change it.

Exit codes:
  0  done
  2  there is no scenario with this name`,
		Example: "  ackproxy chaos list\n  ackproxy chaos list lock-expiry > mine.yaml",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				text, ok := chaos.Preset(args[0])
				if !ok {
					return cli.UsageErrorf("there is no scenario %s: write one of %s",
						term.Visible(args[0]), strings.Join(chaos.Presets(), ", "))
				}
				_, err := cmd.OutOrStdout().Write(text)
				return err
			}

			for _, name := range chaos.Presets() {
				text, _ := chaos.Preset(name)
				s, _ := chaos.Parse(text)
				fmt.Fprintf(cmd.OutOrStdout(), "%-20s %s\n", name, s.About)
			}
			return nil
		},
	}
}

// readScenario reads a scenario from a file, or a built-in one. It prints all validation errors.
func readScenario(
	cmd *cobra.Command,
	name string,
	check func(*chaos.Scenario, *settings.Mistakes),
) (*chaos.Scenario, []byte, error) {
	text, err := readTextFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		if preset, ok := chaos.Preset(name); ok {
			text = preset
			err = nil
		} else {
			err = fmt.Errorf("%w, and no built-in scenario has this name: write one of %s",
				err, strings.Join(chaos.Presets(), ", "))
		}
	}

	if err != nil {
		return nil, nil, cli.UsageErrorf("%w", err)
	}

	s, m := chaos.ParseWithPlaces(text)
	if check != nil && len(m.All) == 0 {
		check(s, m)
	}

	for _, problem := range config.ProblemsIn(term.Visible(name), m.All) {
		fmt.Fprintln(cmd.ErrOrStderr(), problem)
	}

	if len(m.All) > 0 {
		return nil, nil, &cli.ExitError{Status: cli.StatusUsage}
	}

	for _, warning := range s.Warnings() {
		cmd.PrintErrf("%s: warning: %s\n", term.Visible(name), term.Visible(warning))
	}
	return s, text, nil
}

// readTextFile reads a file or a pipe that the user has named.
func readTextFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := files.ReadAllText(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", term.Visible(name), err)
	}
	return text, nil
}
