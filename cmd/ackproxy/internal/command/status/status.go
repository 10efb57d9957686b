// Package status is the command "ackproxy status", which prints a roster.Roster or runs a healthCheck.
package status

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	var admin string
	var check, checkLive bool
	var since cli.Since
	cmd := &cobra.Command{
		Use:   "status [FILE...]",
		Short: "Show each proxy with its rules, pauses, plugins and spool",
		Long: `Print a row for each proxy: its version, when it was last seen, its active rules with their
checksum and whether they are stale, paused groups, plugins that are down, and dead letters that
wait in its spool or were refused. Keys and header values of rules are never shown.

A ! marks what needs attention, and a proxy whose version, rules or policies differ from its peers. Peers
serve a common share group. What a proxy has not reported is "unknown", as for a silent proxy.

Without a log, status asks the admin port on this machine, which belongs to a proxy or to "ackproxy
live". In a pod, ACKPROXY_ADMIN_LISTEN gives its address. With FILE, - or piped input, it reads audit
events, which do not show whether a proxy still runs.

--check-live is a health check for an image without a shell: it asks only whether the proxy is alive,
as /livez does. --check asks whether it is ready, as /readyz does, so it also fails while Kafka is down.

` + cli.FromHelp + `

Exit codes:
  0  the rows were printed, with or without a !; or the health check passed
  1  nothing could be read, or no proxy was found; or the health check failed
  2  the command line is wrong`,
		Example: `  ackproxy status
  ackproxy status --check-live
  ackproxy status --from kafka://localhost:9092/ackproxy.audit
  ackproxy status --from kafka:ackproxy.audit -c reader.yaml --since 1d -o json
  ackproxy status /var/log/ackproxy/audit.jsonl*`,
	}

	cmd.Flags().Var(&since, "since",
		"show the proxies with a heartbeat or event since this age or time (default: the last hour of the log)")
	cmd.Flags().BoolVar(&check, "check", false, "print no table, and exit with 1 unless the proxy is ready")
	cmd.Flags().BoolVar(&checkLive, "check-live", false, "print no table, and exit with 1 unless the proxy is alive")
	cli.AddAdminFlag(cmd, &admin)
	from := cli.AddFromFlags(cmd)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case check && checkLive:
			return cli.UsageErrorf(
				"--check and --check-live exclude each other (use --check-live if a failure replaces the container)")
		case check:
			return readiness.run(cmd, args, admin, format)
		case checkLive:
			return liveness.run(cmd, args, admin, format)
		}

		in := cli.LogInput{Files: args, Admin: admin, RequiresEvents: true}
		inTopic, err := from.Given(cmd, in)
		if err != nil {
			return err
		}

		usesAdminPort := !inTopic && len(args) == 0 && !in.UsesStdin(cmd)
		switch {
		case !inTopic && cmd.Flags().Changed("config"):
			return cli.UsageErrorf("-c has the credentials for --from, which is missing (write --from kafka:TOPIC)")
		case usesAdminPort && !since.Time.IsZero():
			return cli.UsageErrorf("--since needs --from or files: an admin port reports only the current state")
		case since.Time.After(time.Now()):
			return cli.UsageErrorf("--since is in the future (write an age such as 90m)")
		}

		var found roster.Roster
		switch {
		case inTopic:
			found, err = readRosterFromTopic(cmd, from, since.Time)
		case usesAdminPort:
			found, err = queryRosterFromAdminPort(cmd, in)
		default:
			found, err = readRosterFromLog(cmd, in, since.Time)
		}

		if err != nil {
			return err
		}
		return printRosterOrFailIfEmpty(cmd, &found, format)
	}
	return cmd
}

func printRosterOrFailIfEmpty(cmd *cobra.Command, found *roster.Roster, format cli.OutputFormat) error {
	if format == cli.FormatJSON {
		if err := cli.WriteJSON(cmd.OutOrStdout(), found); err != nil {
			return err
		}
	} else {
		printRoster(cmd.OutOrStdout(), found)
	}

	if len(found.Proxies) == 0 {
		return cli.Failed(
			errors.New("no proxy was found (check the name of the log, or look further back with --since)"))
	}
	return nil
}
