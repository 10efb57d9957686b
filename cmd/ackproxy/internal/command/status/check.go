package status

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/proxies"
)

// readiness is the output of --check as JSON.
type readiness struct {
	Ready  bool   `json:"ready"`
	Reason string `json:"reason,omitempty"`
}

// checkReady runs --check. It ignores standard input, because a container runtime may attach a pipe to it.
func checkReady(cmd *cobra.Command, args []string, admin string, format cli.OutputFormat) error {
	flags := cmd.Flags()
	if len(args) > 0 || flags.Changed("from") || flags.Changed("since") || flags.Changed("config") {
		return cli.Misused("--check asks the admin port of one proxy (leave out files, --from, --since and -c; --admin sets the address)")
	}
	base, err := cli.OwnAdminURL(admin)
	if err != nil {
		return err
	}
	notReady := proxies.Ready(cli.ContextOf(cmd), base)
	result := readiness{Ready: notReady == nil}
	if notReady != nil {
		result.Reason = notReady.Error()
	}
	if format == cli.FormatJSON {
		err = cli.WriteJSON(cmd.OutOrStdout(), result)
	} else if result.Ready {
		fmt.Fprintln(cmd.OutOrStdout(), "ready")
	}
	if notReady != nil {
		return cli.Failed(fmt.Errorf("not ready: %w", notReady))
	}
	return err
}
