package main

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// newPlannedCmds returns the commands whose names are reserved. They refuse every call, and the help does not list them.
func newPlannedCmds() []*cobra.Command {
	var cmds []*cobra.Command
	for _, p := range []struct{ name, short, example string }{
		{"audit", "Verify and export audit logs", "ackproxy audit verify audit.jsonl"},
	} {
		cmds = append(cmds, &cobra.Command{
			Use:                p.name,
			Hidden:             true,
			Short:              p.short,
			Long:               p.short + ".\n\nThis command is not built yet. It ends with status 2.",
			Example:            "  " + p.example,
			DisableFlagParsing: true,
			RunE: func(cmd *cobra.Command, args []string) error {
				if slices.Contains(args, "-h") || slices.Contains(args, "--help") {
					return cmd.Help()
				}
				return cli.Misused("%s is not built yet", cmd.Name())
			},
		})
	}
	return cmds
}
