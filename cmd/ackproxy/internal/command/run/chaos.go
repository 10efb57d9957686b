//go:build !nochaos

package run

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// addChaosFlags adds the flags that allow fault injection. No other setting can allow it. The returned function reads
// the flags.
func addChaosFlags(cmd *cobra.Command) (readFlags func() (config.Chaos, error)) {
	var c config.Chaos
	cmd.Flags().BoolVar(&c.Allowed, "allow-chaos", false,
		"let users of this machine inject faults with \"ackproxy chaos arm\"")
	cmd.Flags().StringSliceVar(&c.Protect, "chaos-protect", nil,
		"never inject faults for `KIND:NAME`, as in group:payments-*, topic:orders or principal:User:ops; may be repeated")
	return func() (config.Chaos, error) {
		if _, err := chaos.ParseProtect(c.Protect); err != nil {
			return c, cli.UsageErrorf("--chaos-protect: %w", err)
		}
		return c, nil
	}
}
