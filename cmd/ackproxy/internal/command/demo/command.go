package demo

import (
	"cmp"
	"context"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/portrange"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
)

const (
	// demoRecords is the default number of records with --once.
	demoRecords = 5000
	// demoRate is the number of records a second without --once.
	demoRate = 60
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	var o Options
	var open bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Try ackproxy without a Kafka cluster",
		Long: `Start a small Kafka cluster, ackproxy, a producer and a share group, all in this process.

The members accept, release and reject records. Rejected records go to the dead-letter topic
dlq.demo. One member acknowledges records that another member holds, so that you can see the broker
refuse an acknowledgement. At the end, the demo compares what the members did with the audit log,
record by record.

Without --once, the demo has two faults: one member soon fails most of its work, and a consumer crashes
now and then. It prints the address of its web UI, and the commands that find the faults and end them.
It also prints a link to the page of "dlq ui", where you can find, edit and replay dead letters.
Its first job fails all its delivery attempts, is retried by the proxy, and succeeds in that round.
It runs until Ctrl-C, when it ends any pause, settles the open records and prints a summary. A second
Ctrl-C ends it at once. With --once, the same --seed gives the same acknowledgements.

The demo listens on this machine only. Its rules and certificates are temporary files.

Exit codes:
  0  the audit log is right about every record, and no dead letter is missing
  1  the audit log is not right, or the demo could not finish
  2  the command line is wrong`,
		Example: `  ackproxy demo --open
  ackproxy demo --proxies 3 --open
  ackproxy demo --once --records 20000 -o json
  ackproxy demo --members 5 --brokers 1 --seed 7`,
		Args: cobra.NoArgs,
	}

	cmd.Flags().Int64Var(&o.Records, "records", 0, "produce `N` records (default 5000 with --once, otherwise no limit)")
	cmd.Flags().IntVar(&o.Members, "members", 3, "start `N` members of the share group")
	cmd.Flags().IntVar(&o.Brokers, "brokers", 3, "start `N` brokers")
	cmd.Flags().IntVar(&o.Proxies, "proxies", 1, "start `N` proxies; several write one audit log to a topic")
	cmd.Flags().BoolVar(&o.Once, "once", false, "stop when every record is settled")
	cmd.Flags().Uint64Var(&o.Seed, "seed", 1, "seed `N` of the members' random choices")
	cmd.Flags().BoolVar(&o.TLS, "tls", false, "use TLS between clients, proxy and brokers")
	cmd.Flags().BoolVar(&open, "open", false, "open the web UI in a browser")
	cmd.Flags().Var(&o.Ports, "ports",
		portrange.Usage+" (default: 9464 for the web UI if it is free, and any free ports for the rest)")
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkFlagsAndSetDefaults(cmd, &o, !o.Once || open); err != nil {
			return err
		}
		if !o.Once || open {
			p, err := listenAndAnnounceWebUI(cmd, &o, open)
			if err != nil {
				return cli.Failed(err)
			}
			defer p.Close()
		}
		if !o.Once {
			var err error
			if o.letterPage, err = listenAndAnnounceLetterPage(cmd, &o); err != nil {
				return cli.Failed(err)
			}
			defer o.letterPage.listener.Close()
		}
		return runDemo(cmd, format, o)
	}
	return cmd
}

// checkFlagsAndSetDefaults validates the flags and fills in defaults.
func checkFlagsAndSetDefaults(cmd *cobra.Command, o *Options, withWebUI bool) error {
	if !cmd.Flags().Changed("members") {
		o.Members = min(max(o.Members, o.Proxies), MaxMembers)
	}

	switch {
	case cmd.Flags().Changed("records") && o.Records < 1:
		return cli.UsageErrorf("--records: write 1 or more")
	case o.Members < 1 || o.Members > MaxMembers:
		return cli.UsageErrorf("--members: write 1 to %d", MaxMembers)
	case o.Proxies < 1 || o.Proxies > o.Members:
		return cli.UsageErrorf("--proxies: write 1 to %d, the number of members", o.Members)
	case o.Brokers < 1 || o.Brokers > MaxBrokers:
		return cli.UsageErrorf("--brokers: write 1 to %d", MaxBrokers)
	}

	ports := o.Brokers + o.Proxies*(1+o.Brokers)
	if withWebUI {
		ports++
	}
	if !o.Once { // for the page for dead letters
		ports++
	}
	if err := o.Ports.Require(ports); err != nil {
		return cli.UsageErrorf("%w", err)
	}
	if o.Once && o.Records == 0 {
		o.Records = demoRecords
	}

	o.Rate = demoRate
	return nil
}

// runDemo runs the demo and prints its result.
func runDemo(cmd *cobra.Command, format cli.OutputFormat, o Options) error {
	if terminal, ok := cmd.ErrOrStderr().(*os.File); ok && term.IsTerminal(terminal) {
		o.Screen = NewScreen(terminal, os.Getenv)
	}
	if !o.Once {
		o.onJoined = func(s *environment) { cmd.PrintErrln(strings.Join(s.suggestedCommandLines(&o), "\n")) }
	}

	ctx, stop, done := handleInterruptSignals(cmd.Context())
	defer done()

	result, report, err := Run(ctx, stop, o)
	for _, note := range report.Notes {
		cmd.PrintErrln(note)
	}

	if report.Played {
		if format == cli.FormatJSON {
			err = cmp.Or(err, cli.WriteJSON(cmd.OutOrStdout(), result))
		} else {
			err = cmp.Or(err,
				result.WriteText(cmd.OutOrStdout(), report, term.IsTerminal(cmd.OutOrStdout()), os.Getenv))
		}
	}
	return exitErrorForResult(result, err)
}

// exitErrorForResult returns an error if the demo did not finish, or if the audit log does not match.
func exitErrorForResult(result Result, err error) error {
	switch {
	case err != nil:
		return cli.Failed(err)
	case !result.Match:
		return &cli.ExitError{Status: cli.StatusNo}
	}
	return nil
}

// handleInterruptSignals closes stop at the first signal, and cancels ctx at the second.
func handleInterruptSignals(parent context.Context) (ctx context.Context, stop chan struct{}, done func()) {
	if parent == nil {
		parent = context.Background()
	}

	ctx, cancel := context.WithCancel(parent)
	stop = make(chan struct{})
	signals, stopSignals := cli.NotifyStopSignals()
	go func() {
		for _, act := range []func(){func() { close(stop) }, cancel} {
			select {
			case <-signals:
				act()
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, stop, func() { stopSignals(); cancel() }
}
