// Package audit is the command "ackproxy audit", which verifies and exports stored logs. Start with verifyOptions.
package audit

import (
	"github.com/spf13/cobra"
)

// New returns the command.
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Verify and export audit logs",
		Long:  "Work with stored audit logs.",
		Example: `  ackproxy audit verify audit.jsonl*
  ackproxy audit export audit.jsonl* --since 24h > day.jsonl`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newVerifyCmd(), newExportCmd())
	return cmd
}
