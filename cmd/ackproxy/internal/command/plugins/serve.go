package plugins

import (
	"context"
	"encoding/json"
	"os"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

func newServeCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "serve audit|dlq|endpoints",
		Short: "Be a stock plugin",
		Long: `The proxy runs this command for each policy with plugin: {stock: NAME}. It does not work by hand.

Exit status:
  0  the proxy has stopped the plugin
  1  the command was started by hand
  2  the command line is wrong`,
		Example:   "  ackproxy plugins serve dlq",
		Hidden:    true,
		ValidArgs: []string{"audit", "dlq", "endpoints"},
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		Run:       func(_ *cobra.Command, args []string) { serveStock(args[0]) },
	}
}

// serveStock never returns.
func serveStock(name string) {
	log := hclog.New(&hclog.LoggerOptions{JSONFormat: true}) // the proxy keeps the level of such lines
	switch name {
	case "audit":
		sdk.ServeObserver(name, withSettings(func(s config.StockSettings) (policy.Observer, error) {
			return audit.OpenFiles(s.Config, audit.Config{TopicName: sdk.TopicName, OnError: func(err error) { log.Error(err.Error()) }})
		}))
	case "dlq":
		sdk.Serve(withSettings(func(s config.StockSettings) (policy.Policy, error) {
			return dlq.New(context.Background(), s.Name, s.Config, dlq.Deps{StateDir: s.StateDir, Upstream: s.Upstream, Notify: func(text string) { log.Warn(text) }})
		}))
	case "endpoints":
		sdk.ServeEndpoints(withSettings(func(s config.StockSettings) (policy.EndpointPolicy, error) { return endpoints.New(s.Name, s.Config) }))
	}
}

// withSettings reads what the proxy has sent, and opens the policy in the proxy's working directory.
func withSettings[T any](open func(config.StockSettings) (T, error)) func([]byte) (T, error) {
	return func(sent []byte) (none T, err error) {
		var s config.StockSettings
		if err := json.Unmarshal(sent, &s); err != nil {
			return none, err
		}
		_ = os.Chdir(s.Dir) // if that fails, only relative paths fail, and they do so in the proxy too
		return open(s)
	}
}
