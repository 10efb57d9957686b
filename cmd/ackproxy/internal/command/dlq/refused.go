package dlq

import (
	"fmt"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/wiring/spoolrequest"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

func newRefusedCmd() *cobra.Command {
	var format cli.OutputFormat
	var dir string
	var retry, remove, removeSpares bool
	cmd := &cobra.Command{
		Use:   "refused",
		Short: "Retry or delete the dead letters that Kafka has refused to store",
		Long: `If a topic refuses a dead letter, as when it is too large, the proxy keeps it in its spool, and
tries again about every 30 s. This command counts these dead letters. Run it on the proxy's machine,
as the proxy's user. To list them, run "ackproxy dlq inspect --spool DIR --letters".

With --retry, the running proxy tries at once, and logs why the topic still refuses a dead letter.
With --delete, it deletes the refused ones, and the audit log names their records as lost.

Exit codes:
  0  the dead letters were counted, and the proxy has taken the request, if you made one
  1  the spool could not be read, or no proxy took the request
  2  the command line is wrong`,
		Example: `  ackproxy dlq refused --spool /var/lib/ackproxy/dlq-dlq --retry`,
		Args:    cobra.NoArgs,
	}

	format.Flag(cmd)
	cmd.Flags().StringVar(&dir, "spool", "", "the spool's `DIR`: dlq-NAME in state.dir, for a policy called NAME")
	cmd.Flags().BoolVar(&retry, "retry", false, "send them to their topic again")
	cmd.Flags().BoolVar(&remove, "delete", false, "delete them permanently")
	cmd.Flags().BoolVar(&removeSpares, "delete-payloads", false,
		"stop trying to add payloads to the dead letters that were written without one, "+
			"and delete these payloads from the spool")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		request := spoolrequest.Request("")
		outcome := ""
		switch {
		case dir == "":
			return cli.UsageErrorf("--spool is missing (write STATE/dlq-NAME, as in /var/lib/ackproxy/dlq-dlq)")
		case retry && remove:
			return cli.UsageErrorf("--retry and --delete cannot be used together")
		case removeSpares && (retry || remove):
			return cli.UsageErrorf("--delete-payloads cannot be used together with --retry or --delete")
		case removeSpares:
			request = spoolrequest.DeleteSpares
			outcome = " The proxy is now deleting them."
		case retry:
			request = spoolrequest.Retry
			outcome = " The proxy is now sending them again. Its log says if their topic still refuses one."
		case remove:
			request = spoolrequest.Delete
			outcome = " The proxy is now deleting them."
		}

		refused := 0
		unreadable, err := dlq.ReadSpool(dir, func(w *dlq.Waiting) {
			if (removeSpares && w.Spare) || (!removeSpares && w.Refused) {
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

		found := english.Count(refused, "refused dead letter")
		if removeSpares {
			found = english.Count(refused, "waiting payload")
		}
		if unreadable > 0 {
			found += " and " + english.Count(unreadable, "unreadable dead letter")
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "The spool has %s.%s\n", found, outcome)
		return err
	}
	return cmd
}
