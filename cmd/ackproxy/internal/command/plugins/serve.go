package plugins

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
)

func newServeCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "serve audit|dlq|endpoints",
		Short: "Run a stock plugin (started by the proxy)",
		Long: `The proxy runs this command for each policy with plugin: {stock: NAME}. It does not work by hand.

Exit codes:
  0  the proxy has stopped the plugin
  1  the command was started by hand
  2  the command line is wrong`,
		Example:   "  ackproxy plugins serve dlq",
		Hidden:    true,
		ValidArgs: []string{"audit", "dlq", "endpoints"},
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		Run:       func(_ *cobra.Command, args []string) { app.ServeStock(args[0]) },
	}
}
