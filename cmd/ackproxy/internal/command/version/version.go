// Package version is the command "ackproxy version".
package version

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Show the version of ackproxy, Go and the Kafka schemas",
		Example: "  ackproxy version -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := buildinfo.ReadVersion()
			if format == cli.FormatJSON {
				return cli.WriteJSON(cmd.OutOrStdout(), v)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "ackproxy %s\ncommit %s\nkafka schema %s\n%s\n",
				v.Version, v.Commit, v.KafkaSchema, v.GoVersion)
			return nil
		},
	}

	format.Flag(cmd)
	return cmd
}
