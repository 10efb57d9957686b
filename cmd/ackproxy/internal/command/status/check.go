package status

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/proxies"
)

// healthCheck is --check or --check-live.
type healthCheck struct {
	flag  string
	state string // the word for a healthy proxy; also the key in JSON
	query func(ctx context.Context, baseURL string) error
}

var (
	readiness = healthCheck{flag: "--check", state: "ready", query: proxies.CheckReady}
	liveness  = healthCheck{flag: "--check-live", state: "alive", query: proxies.CheckAlive}
)

// run ignores standard input, because a container runtime may attach a pipe to it.
func (c healthCheck) run(cmd *cobra.Command, args []string, admin string, format cli.OutputFormat) error {
	flags := cmd.Flags()
	if len(args) > 0 || flags.Changed("from") || flags.Changed("since") || flags.Changed("config") {
		return cli.UsageErrorf(
			"%s asks the admin port of one proxy (leave out files, --from, --since and -c; --admin sets the address)",
			c.flag)
	}
	base, err := cli.LocalAdminURL(admin)
	if err != nil {
		return err
	}

	failure := c.query(cli.ContextOf(cmd), base)
	result := map[string]any{c.state: failure == nil}
	if failure != nil {
		result["reason"] = failure.Error()
	}

	if format == cli.FormatJSON {
		err = cli.WriteJSON(cmd.OutOrStdout(), result)
	} else if failure == nil {
		fmt.Fprintln(cmd.OutOrStdout(), c.state)
	}
	if failure != nil {
		return cli.Failed(fmt.Errorf("not %s: %w", c.state, failure))
	}
	return err
}
