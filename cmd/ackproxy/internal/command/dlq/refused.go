package dlq

import (
	"fmt"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/wiring/spoolrequest"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

func newRefusedCmd() *cobra.Command {
	var format cli.OutputFormat
	var dir string
	var retry, remove bool
	cmd := &cobra.Command{
		Use:   "refused",
		Short: "Retry or delete the dead letters that their topic has refused",
		Long: `Count the dead letters in a spool that their topic has refused. With --retry or --delete, ask the
running proxy to act on all of them. Run the command on the machine of the proxy, as its user.

The proxy also retries them automatically, about every 30 s. With --retry it does so at once, and logs
why the topic still refuses one. The audit log names deleted dead letters as lost. "ackproxy dlq
inspect --spool DIR --letters" lists them beforehand.

Exit codes:
  0  the dead letters were counted, and the proxy has taken any request
  1  the spool could not be read, or no proxy took the request
  2  the command line is wrong`,
		Example: `  ackproxy dlq refused --spool /var/lib/ackproxy/dlq-dlq --retry`,
		Args:    cobra.NoArgs,
	}

	format.Flag(cmd)
	cmd.Flags().StringVar(&dir, "spool", "", "the spool's `DIR`: dlq-NAME in state.dir, for a policy called NAME")
	cmd.Flags().BoolVar(&retry, "retry", false, "send them to their topic again")
	cmd.Flags().BoolVar(&remove, "delete", false, "delete them permanently")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request := spoolrequest.Request("")
		outcome := ""
		switch {
		case dir == "":
			return cli.UsageErrorf("--spool is missing (write STATE/dlq-NAME, as in /var/lib/ackproxy/dlq-dlq)")
		case retry && remove:
			return cli.UsageErrorf("--retry and --delete cannot be used together")
		case retry:
			request = spoolrequest.Retry
			outcome = "; the proxy now tries the refused ones again"
		case remove:
			request = spoolrequest.Delete
			outcome = "; the proxy now deletes the refused ones"
		}

		refused := 0
		unreadable, err := dlq.ReadSpool(dir, func(w *dlq.Waiting) {
			if w.Refused {
				refused++
			}
		})
		if err != nil {
			return spoolReadError(dir, err)
		}
		if refused+unreadable == 0 {
			request = ""
			outcome = ""
		}

		if request != "" {
			ctx, stop := signal.NotifyContext(cmd.Context(), stopSignals()...)
			defer stop()
			if err := request.Send(ctx, dir); err != nil {
				return cli.Failed(err)
			}
		}

		if format == cli.FormatJSON {
			return cli.WriteJSON(cmd.OutOrStdout(), map[string]any{
				"refused":    refused,
				"unreadable": unreadable,
				"requested":  request != "",
			})
		}

		_, err = fmt.Fprintf(cmd.OutOrStdout(), "dead letters: %d refused, %d unreadable%s\n",
			refused, unreadable, outcome)
		return err
	}
	return cmd
}
