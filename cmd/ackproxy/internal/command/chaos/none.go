//go:build nochaos

package chaos

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// New returns a command that says why there is no fault injection.
func New() *cobra.Command {
	return &cobra.Command{
		Use:     "chaos",
		Short:   "Inject faults: not in this binary, which was built without it",
		Example: "  ackproxy chaos",
		RunE: func(*cobra.Command, []string) error {
			return cli.UsageErrorf("this ackproxy was built with the tag nochaos")
		},
	}
}
