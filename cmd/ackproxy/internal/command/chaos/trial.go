//go:build !nochaos

package chaos

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/tryout"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
)

func newChaosTestCmd() *cobra.Command {
	var format cli.OutputFormat
	var o tryout.Options
	var seed int
	var log string
	var verbose bool
	cmd := &cobra.Command{
		Use:   "test SCENARIO [flags] -- COMMAND...",
		Short: "Test a share consumer with faults",
		Long: `Test a share consumer with faults. The command starts a broker, fills a topic, runs your consumer
behind a proxy that injects the faults of a scenario, and checks the result.

SCENARIO is the name of a built-in scenario (see "ackproxy chaos list") or a file. In COMMAND, write
{bootstrap}, {topic} and {group} where your consumer needs them. The consumer gets SIGTERM once the
group has settled all records.

To check that no record is lost or processed too often, let your consumer print the key of each
record to standard output when it has processed the record. The keys are record-000000,
record-000001 and so on. If it prints no keys, only its acknowledgements are checked.

Exit status:
  0  the consumer does what the scenario expects
  1  the consumer does not, or could not be tested
  2  the scenario or the command line is wrong`,
		Example: `  ackproxy chaos test lost-replies -- ./my-consumer --bootstrap {bootstrap} --topic {topic} --group {group}
  ackproxy chaos test mine.yaml -o json --log audit.jsonl -- java -jar my-consumer.jar {bootstrap}`,
		Args: cobra.MinimumNArgs(2),
	}
	cmd.Flags().StringSliceVar(&o.Upstream, "upstream", nil, "use the Kafka brokers at `ADDR,ADDR` instead of starting one; the topic must not exist yet")
	cmd.Flags().IntVar(&seed, "seed", 0, "use the seed `N` instead of the scenario's")
	cmd.Flags().StringVar(&log, "log", "", "write the proxy's audit log to `FILE`")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the consumer's output on standard error")
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.ArgsLenAtDash() != 1 {
			return cli.Misused("write the scenario, then -- and the command that starts your consumer")
		}
		var err error
		if o.Scenario, _, err = readScenario(cmd, args[0], nil); err != nil {
			return err
		}
		if cmd.Flags().Changed("seed") {
			o.Scenario.Seed = seed
		}
		said := &lastWords{most: 4 << 10}
		if o.Output = said; verbose {
			o.Output = cmd.ErrOrStderr()
		}
		o.Command = args[1:]
		r, err := runTrial(cmd, o, log)
		if err != nil {
			cmd.PrintErr(said)
			return cli.Failed(err)
		}
		return printTrial(cmd.OutOrStdout(), r, said, format)
	}
	return cmd
}

// runTrial tests the consumer. If log is not empty, it writes the audit log to that file.
func runTrial(cmd *cobra.Command, o tryout.Options, log string) (*tryout.Result, error) {
	ctx, done := signal.NotifyContext(cli.ContextOf(cmd), os.Interrupt, syscall.SIGTERM)
	defer done()
	r, err := tryout.Run(ctx, o)
	if err == nil && log != "" {
		err = os.WriteFile(log, r.Audit, 0o640)
	}
	return r, err
}

// printTrial prints the result of a test. If a check failed, it also prints the story of a record that shows why.
func printTrial(w io.Writer, r *tryout.Result, said *lastWords, format cli.OutputFormat) error {
	if format == cli.FormatJSON {
		if err := cli.WriteJSON(w, r); err != nil {
			return err
		}
	} else {
		look := term.LookOf(term.IsTerminal(w), os.Getenv)
		fmt.Fprintf(w, "%d records, %d deliveries. Faults:", r.Records, r.Deliveries)
		for i, f := range r.Faults {
			if i > 0 {
				fmt.Fprint(w, ",")
			}
			fmt.Fprintf(w, " %s %d", term.Visible(f.Rule), f.Struck)
		}
		fmt.Fprint(w, ".\n\n")
		for _, c := range r.Checks {
			mark := look.Paint(term.Green, "ok    ")
			if !c.OK {
				mark = look.Paint(term.Red, "FAILED")
			}
			fmt.Fprintf(w, "%s  %s: %s\n", mark, c.What, c.Found)
		}
		if !r.Effects {
			fmt.Fprintln(w, "\nThe consumer prints no record keys, so only its acknowledgements were checked (see ackproxy chaos test -h).")
		}
		if err := printWitness(w, r); err != nil {
			return err
		}
		if r.Ended != "" && said.text != nil {
			fmt.Fprintf(w, "\nThe last output of the consumer:\n%s", said)
		}
	}
	if !r.OK {
		return &cli.Exit{Status: cli.StatusNo}
	}
	return nil
}

// printWitness prints the story of the first record that a failed check names.
func printWitness(w io.Writer, r *tryout.Result) error {
	for _, c := range r.Checks {
		if c.Place == nil {
			continue
		}
		record := auditlog.Record{Topic: c.Place.Topic, Partition: c.Place.Partition, Offset: c.Place.Offset}
		found, err := render.Find(auditlog.NewReader(bytes.NewReader(r.Audit), nil), record)
		if err != nil {
			return cli.Failed(err)
		}
		stories, err := found.Stories("")
		if err != nil { // the record was never delivered
			return nil
		}
		fmt.Fprintln(w)
		return render.PrintStories(w, stories, false)
	}
	return nil
}

// lastWords keeps the end of the text that is written to it.
type lastWords struct {
	most int
	text []byte
}

// Write implements io.Writer.
func (t *lastWords) Write(p []byte) (int, error) {
	t.text = append(t.text, p...)
	if n := len(t.text) - t.most; n > 0 {
		t.text = append(t.text[:0], t.text[n:]...)
	}
	return len(p), nil
}

// String returns the kept text.
func (t *lastWords) String() string { return string(t.text) }
