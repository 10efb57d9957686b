//go:build !nochaos

package chaos

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

func newChaosArmCmd() *cobra.Command {
	var format cli.OutputFormat
	var admin, duration string
	var in app.ArmRequest
	cmd := &cobra.Command{
		Use:   "arm SCENARIO|--error CODE --for TIME",
		Short: "Inject faults into a running proxy",
		Long: `Inject the faults of a scenario into the proxy on this machine. The proxy must run with
--allow-chaos. SCENARIO is the name of a built-in scenario or a file. For one error, write
--error instead: the error is injected into acknowledgements. If brokers return it only for other
requests, the command injects it there and prints a warning.

The faults end after TIME, when the proxy stops, with "ackproxy chaos off", and with the signal
USR1. A file named chaos.off in the state directory also ends them, and prevents new ones.

Each rule of the scenario affects only a part of the requests that match it (--ratio), and only a
limited number of times (--times). It affects only records that are delivered for the first time,
unless the rule names a delivery count. A rule must name a target: add --group or --topic, or write
"everything: true" in the rule. With "chaos serve", --ratio and --times have no limit by default.

Exit codes:
  0  the faults are armed
  1  no proxy responds, or it refuses
  2  the scenario or the command line is wrong`,
		Example: `  ackproxy chaos arm --error NOT_LEADER_OR_FOLLOWER --group canary --for 5m
  ackproxy chaos arm lock-expiry --for 10m --group billing-canary
  ackproxy chaos arm mine.yaml --for 1m --dry-run`,
		Args: cobra.MaximumNArgs(1),
	}

	cmd.Flags().StringVar(&duration, "for", "", "inject faults for this `TIME`, at most 1h")
	cmd.Flags().StringVar(&in.Error, "error", "",
		"inject the Kafka error `CODE`, a name or a number, instead of a scenario")
	cmd.Flags().StringVar(&in.Phase, "phase", "",
		"`PHASE` of --error: request keeps the acknowledgement from the broker, response lets the broker apply it")
	cmd.Flags().StringSliceVar(&in.Groups, "group", nil,
		"share groups `NAME,NAME` to affect, for rules that name none; * matches any text")
	cmd.Flags().StringSliceVar(&in.Topics, "topic", nil,
		"topics `NAME,NAME` to affect, for rules that name none; * matches any text")
	cmd.Flags().Float64Var(&in.Ratio, "ratio", app.DefaultRatio,
		"affect at most this `SHARE` of the requests that match a rule, from 0 to 1")
	cmd.Flags().IntVar(&in.Times, "times", app.DefaultTimes, "at most `N` faults per rule")
	cmd.Flags().BoolVar(&in.DryRun, "dry-run", false, "only count the faults, and inject none")
	cli.AddAdminFlag(cmd, &admin)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if (in.Error == "") == (len(args) == 0) {
			return cli.UsageErrorf("write a scenario, or --error with a code, but not both")
		}

		for _, names := range [][]string{in.Groups, in.Topics} {
			for i := range names {
				names[i] = strings.TrimSpace(names[i])
			}
		}

		d, err := settings.ParseDuration(duration)
		if err != nil {
			return cli.UsageErrorf("--for: %w", err)
		}

		in.Seconds = d.Seconds()
		if in.Check() != nil {
			return cli.UsageErrorf("%w", in.Check())
		}

		if in.Error != "" {
			err = convertErrorFlagToScenario(cmd, &in)
		} else {
			err = setRequestScenario(cmd, &in, args[0])
		}
		if err != nil {
			return err
		}

		// A proxy for tests has other defaults.
		if !cmd.Flags().Changed("ratio") {
			in.Ratio = 0
		}
		if !cmd.Flags().Changed("times") {
			in.Times = 0
		}
		return callAdminAndPrintStatus(cmd, admin, "POST /chaos", &in, format)
	}
	return cmd
}

func newChaosStatusCmd() *cobra.Command {
	return newAdminRequestCmd("status", "GET /chaos", "Show which faults a running proxy injects",
		"Show which scenario is armed in the proxy on this machine, for how much longer, what each rule\nhits, and how many faults it has injected. If none is armed, show why the last one ended.")
}

func newChaosOffCmd() *cobra.Command {
	return newAdminRequestCmd("off", "POST /chaos/off", "Stop injecting faults into a running proxy",
		"Stop injecting faults into the proxy on this machine. Delayed requests and responses pass at once,\nand a connection that waits in no_answer is closed.")
}

func newAdminRequestCmd(name, route, short, long string) *cobra.Command {
	var format cli.OutputFormat
	var admin string
	cmd := &cobra.Command{
		Use:   name,
		Short: short,
		Long: long +
			"\n\nExit codes:\n  0  done\n  1  no proxy responds, or it runs without --allow-chaos\n  2  the command line is wrong",
		Example: "  ackproxy chaos " + name,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAdminAndPrintStatus(cmd, admin, route, nil, format)
		},
	}

	cli.AddAdminFlag(cmd, &admin)
	format.Flag(cmd)
	return cmd
}

// callAdminAndPrintStatus sends a request to a running proxy and prints the resulting status.
func callAdminAndPrintStatus(
	cmd *cobra.Command,
	admin, route string,
	in *app.ArmRequest,
	format cli.OutputFormat,
) error {
	if admin == "" {
		admin = cli.DefaultAdmin
	}

	body, err := json.Marshal(in)
	if err != nil {
		return cli.Failed(err)
	}
	if len(body) > 1<<20 {
		return cli.UsageErrorf("the scenario is too large: a running proxy takes at most 1 MiB")
	}

	method, path, _ := strings.Cut(route, " ")
	base, err := settings.AdminURL(admin)
	if err != nil {
		return cli.UsageErrorf("--admin: %w", err)
	}

	req, err := http.NewRequestWithContext(cli.ContextOf(cmd), method, base+path, bytes.NewReader(body))
	if err != nil {
		return cli.UsageErrorf("--admin: %w", err)
	}

	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Transport{}).RoundTrip(req) // without a proxy from the environment
	if err != nil {
		return cli.Failed(
			fmt.Errorf("no ackproxy responds at %s: %w (use --admin to set its address)", term.Visible(admin), err))
	}
	defer resp.Body.Close()

	respBody, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	var status chaos.Status
	switch {
	case err != nil:
		return cli.Failed(err)
	case resp.StatusCode == http.StatusNotFound, resp.StatusCode == http.StatusMethodNotAllowed:
		return cli.Failed(fmt.Errorf("the ackproxy at %s does not allow faults: start it with --allow-chaos, or for a sidecar, set chaos.namespaces in the chart ackproxy-inject",
			term.Visible(admin)))
	case resp.StatusCode != http.StatusOK:
		return cli.Failed(fmt.Errorf("%s: %s", term.Visible(admin), term.Visible(strings.TrimSpace(string(respBody)))))
	}

	if err := json.Unmarshal(respBody, &status); err != nil {
		return cli.Failed(fmt.Errorf("%s: %w", term.Visible(admin), err))
	}

	for _, warning := range status.Warnings {
		cmd.PrintErrf("warning: %s\n", term.Visible(warning))
	}

	if format == cli.FormatJSON {
		return cli.WriteJSON(cmd.OutOrStdout(), status)
	}

	printChaosStatus(cmd.OutOrStdout(), &status, in != nil)
	return nil
}

func printChaosStatus(w io.Writer, s *chaos.Status, justArmed bool) {
	switch left := (time.Duration(s.LeftMs) * time.Millisecond).Round(time.Second); {
	case s.Armed && s.DryRun:
		fmt.Fprintf(w, "Dry run: counting faults without injecting them. Scenario %q is armed for %s.\n", s.Name, left)
	case s.Armed:
		fmt.Fprintf(w, "Fault injection is on. Scenario %q is armed for %s.\n", s.Name, left)
	case s.Name != "":
		fmt.Fprintf(w, "Nothing is armed. Scenario %q has ended: %s.\n", s.Name, term.Visible(s.Ended))
	default:
		fmt.Fprintln(w, "Nothing is armed.")
	}

	for _, r := range s.Rules {
		if justArmed {
			fmt.Fprintf(w, "  Rule %q is ready.\n", r.Rule)
		} else {
			fmt.Fprintf(w, "  Rule %q: faults injected: %d, matches: %d, faults prevented by a limit: %d\n",
				r.Rule, r.Struck, r.Matched, r.Spared)
		}
		fmt.Fprintf(w, "    %s\n", term.Visible(r.Hits))
		if r.WhyNone != "" && !justArmed {
			fmt.Fprintf(w, "    no fault injected: %s\n", term.Visible(r.WhyNone))
		}
	}
}
