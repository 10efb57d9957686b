package plugins

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/plugins/host"
)

func newPluginsCheckCmd() *cobra.Command {
	var format cli.OutputFormat
	f := checkFlags{}
	cmd := &cobra.Command{
		Use:   "check [NAME...]",
		Short: "Start plugins and try them with sample requests",
		Long: `Start the configured plugins, or those named, and send them sample acknowledgements. The result shows
what each plugin decided and how long it took. No broker is needed.

Use --path to test a program without a configuration. Use --topic, --group, --client-id, --principal
and --delivery-count to change the sample requests.

The plugin handles the samples like real requests: if it writes dead letters, it writes some now.
What it prints goes to standard error.

Exit status:
  0  all plugins work
  1  a plugin does not work
  2  the configuration or the command line is wrong`,
		Example: `  ackproxy plugins check -c ackproxy.yaml mine
  ackproxy plugins check --path /opt/mine --sha256 $(sha256sum /opt/mine | cut -c-64) --settings '{"topic": "orders"}'
  ackproxy plugins check -c ackproxy.yaml mine --topic orders --group billing --client-id billing-7 --principal User:alice --delivery-count 5`,
	}
	file := cli.AddConfigFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.path, "path", "", "test this `PROGRAM`, an absolute path, instead of a configuration")
	flags.StringVar(&f.sha256, "sha256", "", "SHA-256 `CHECKSUM` of the program, in hex")
	flags.StringArrayVar(&f.args, "arg", nil, "`ARGUMENT` for the program; may be repeated")
	flags.StringArrayVar(&f.files, "file", nil, "`PATH=SHA256` of another file that the program consists of; may be repeated")
	flags.StringArrayVar(&f.env, "env", nil, "pass the environment variable `NAME` to the program; may be repeated")
	flags.StringVar(&f.sockets, "socket-dir", "", "create the plugin's socket in this `DIR` (default the system's directory for temporary files)")
	flags.StringVar(&f.settings, "settings", "", "settings for the plugin, as `JSON`")
	flags.DurationVar(&f.timeout, "timeout", 0, "maximum `TIME` for a decision (default what the plugin declares)")
	s := &f.samples
	flags.StringVar(&s.topic, "topic", "orders", "topic `NAME` in the requests")
	flags.StringVar(&s.group, "group", "", "share `GROUP` in the requests")
	flags.StringVar(&s.clientID, "client-id", "", "client `ID` in the requests")
	flags.StringVar(&s.principal, "principal", "User:golden", "principal `NAME` of the client; empty for a client that has not logged in")
	flags.Int16Var(&s.deliveries, "delivery-count", 1, "pretend that the records were delivered `N` times; 0 means that no delivery was seen")
	flags.IntVar(&s.rounds, "rounds", 100, "send each request `N` times")
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		trials, err := f.trials(cmd, *file, names)
		if err != nil {
			return err
		}
		log := app.NewLogger(cmd.ErrOrStderr(), config.Log{Level: "warn", Format: config.FormatAuto})
		ok := true
		for _, t := range trials {
			r := t.run(cmd.Context(), log)
			ok = ok && r.OK
			if err := r.print(cmd.OutOrStdout(), format); err != nil {
				return err
			}
		}
		if !ok {
			return &cli.Exit{Status: cli.StatusNo}
		}
		return nil
	}
	return cmd
}

// trials returns the plugins to test.
func (f *checkFlags) trials(cmd *cobra.Command, file string, names []string) ([]trial, error) {
	switch {
	case f.samples.rounds < 1 || f.samples.rounds > 1_000_000:
		return nil, cli.Misused("--rounds: write 1 to 1000000")
	case len(f.samples.clientID) > math.MaxInt16:
		return nil, cli.Misused("--client-id: write at most 32767 bytes")
	case f.samples.deliveries < 0:
		return nil, cli.Misused("--delivery-count: write 0 to 32767")
	}
	if f.path != "" {
		if file != "" || len(names) > 0 {
			return nil, cli.Misused("--path and the plugins of a configuration cannot be used together")
		}
		if f.settings != "" && !json.Valid([]byte(f.settings)) {
			return nil, cli.Misused("--settings is not JSON")
		}
		spec, err := f.spec()
		return []trial{{spec: spec, timeout: f.timeout, samples: f.samples}}, err
	}
	for _, flag := range []string{"sha256", "arg", "file", "env", "socket-dir", "settings", "timeout"} {
		if cmd.Flags().Changed(flag) {
			return nil, cli.Misused("--%s works only with --path", flag)
		}
	}
	c, err := loadPolicies(cmd, file, false)
	if err != nil {
		return nil, err
	}
	var trials []trial
	var found, plugins []string
	for _, p := range c.Policies {
		if p.Builtin == "" {
			plugins = append(plugins, p.Name)
		}
		if len(names) > 0 && !slices.Contains(names, p.Name) {
			continue
		}
		found = append(found, p.Name)
		if p.Builtin == "" {
			trials = append(trials, trial{spec: p.Spec(buildinfo.ReadVersion().Version), timeout: p.Timeout, samples: f.samples})
		} else if len(names) > 0 {
			return nil, cli.Misused("%s is a built-in policy, not a plugin", p.Name)
		}
	}
	for _, name := range names {
		if !slices.Contains(found, name) {
			return nil, cli.Misused("there is no policy %s; the plugins are %s", name, orNone(plugins))
		}
	}
	if len(trials) == 0 {
		return nil, cli.Misused("no plugin is configured: use -c FILE or --path PROGRAM")
	}
	return trials, nil
}

func orNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// trial is the test of one plugin.
type trial struct {
	spec    host.Spec
	timeout time.Duration // 0 means the time that the plugin declares
	samples samples
}

// run starts the plugin, tests everything that it declares, and stops it.
func (t *trial) run(ctx context.Context, log zerolog.Logger) *trialReport {
	r := &trialReport{Name: t.spec.Name, Path: t.spec.Path, Requests: []tried{}, Problems: []string{}}
	t.spec.TopicName = t.samples.topicName
	began := time.Now()
	p, err := host.Start(ctx, t.spec, log)
	r.StartMs = milliseconds(time.Since(began))
	if err != nil {
		r.problem("it does not start: %s", strings.TrimPrefix(err.Error(), "plugin "+t.spec.Name+": "))
		return r
	}
	r.declared(p)
	if p.Decides() {
		t.decisions(ctx, r, p)
	}
	if p.Observes() {
		t.outcomes(ctx, r, p)
	}
	if p.MapsEndpoints() {
		t.endpoints(ctx, r, p)
	}
	if s := p.Stats(); s.Starts > 1 {
		r.problem("its process ended %d times during the test", s.Starts-1)
	}
	if err := p.Close(); err != nil {
		r.problem("it does not stop: %v", err)
	}
	r.OK = len(r.Problems) == 0
	return r
}
