package plugins

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func newPluginsCheckCmd() *cobra.Command {
	var format cli.OutputFormat
	f := checkFlags{}
	cmd := &cobra.Command{
		Use:   "check [NAME...]",
		Short: "Try rules and plugins with real traffic, on an embedded broker",
		Long: `Try the configured rules and plugins, or the policies named, one at a time. Each runs in a proxy in
front of an embedded broker. A member fetches records, and acknowledges them in six ways. The result
shows what each request acknowledged, what the policy made of it, and what the broker responded. What a
plugin prints goes to standard error. For a plugin that observes deliveries or lapses, one more member
crashes, and another lets its locks expire.

Use --rules or --path to try a rules file or a plugin binary without a configuration. Use --topic,
--partition, --offset, --group, --client-id, --principal, --key, --header, --value and
--delivery-count to change the traffic.

Stock plugins write only to the embedded broker and to a temporary directory. Any other plugin runs
with its real settings, and takes the invented records for real ones: give it settings for a test.

Exit codes:
  0  all plugins work
  1  a plugin does not work
  2  the configuration or the command line is wrong`,
		Example: `  ackproxy plugins check -c ackproxy.yaml mine
  ackproxy plugins check --rules rules.yaml --key order-7 --header tenant=acme
  ackproxy plugins check --path /opt/mine --sha256 $(sha256sum /opt/mine | cut -c-64) --settings '{"topic": "orders"}'
  ackproxy plugins check -c ackproxy.yaml mine --topic orders --group billing --client-id billing-7 --principal User:alice --delivery-count 5`,
	}

	file := cli.AddConfigFlag(cmd)
	cli.AddRulesFlag(cmd)
	flags := cmd.Flags()
	flags.StringVar(&f.path, "path", "", "test this `PROGRAM`, an absolute path, instead of a configuration")
	flags.StringVar(&f.sha256, "sha256", "", "SHA-256 `CHECKSUM` of the plugin, in hex")
	flags.StringArrayVar(&f.args, "arg", nil, "`ARGUMENT` for the plugin; may be repeated")
	flags.StringArrayVar(&f.files, "file", nil,
		"`PATH=SHA256` of another file that the plugin consists of; may be repeated")
	flags.StringArrayVar(&f.env, "env", nil, "pass the environment variable `NAME` to the plugin; may be repeated")
	flags.StringVar(&f.sockets, "socket-dir", "",
		"create the plugin's socket in this `DIR` (default the system's directory for temporary files)")
	flags.StringVar(&f.settings, "settings", "", "settings for the plugin, as `JSON`")
	flags.DurationVar(&f.timeout, "timeout", 0, "maximum `TIME` for a decision (default what the plugin declares)")
	s := &f.traffic
	flags.StringVar(&s.topic, "topic", "orders", "topic `NAME` in the requests")
	flags.StringVar(&s.group, "group", "billing", "share `GROUP` in the requests")
	flags.StringVar(&s.clientID, "client-id", "ackproxy-check", "client `ID` in the requests")
	flags.StringVar(&s.principal, "principal", "User:golden",
		"principal `NAME` of the client; empty for a client that has not authenticated")
	flags.Int32Var(&s.partition, "partition", 0, "the records are in partition `N`")
	flags.Int64Var(&s.offset, "offset", 0, "the first of the three records has offset `N`")
	flags.StringVar(&s.key, "key", "", "the key of each record, as `TEXT` (default key-0, key-1 and key-2)")
	flags.StringArrayVar(&s.headers, "header", nil, "give each record the header `NAME=VALUE`; may be repeated")
	flags.StringVar(&s.value, "value", "", "the `TEXT` of each record (default a small JSON object)")
	flags.Int16Var(&s.deliveries, "delivery-count", 1,
		"deliver the records `N` times before they are acknowledged; 0 means that the proxy does not see the delivery")
	flags.IntVar(&s.rounds, "rounds", 10, "send each request `N` times; rules get it once")
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		trials, err := f.buildTrials(cmd, *file, names)
		if err != nil {
			return err
		}

		ok := true
		for _, t := range trials {
			r := t.run(cmd.Context(), cmd.ErrOrStderr())
			ok = ok && r.OK
			if err := r.print(cmd.OutOrStdout(), format); err != nil {
				return err
			}
		}

		if !ok {
			return &cli.ExitError{Status: cli.StatusNo}
		}
		return nil
	}
	return cmd
}

// checkFlags has the flags of "plugins check": the plugin, if it is not from the configuration, and the traffic.
type checkFlags struct {
	path, sha256, settings, sockets string
	args, files, env                []string
	timeout                         time.Duration
	traffic                         traffic
}

// toPluginPolicy returns the plugin that the flags describe.
func (f *checkFlags) toPluginPolicy() (config.Policy, error) {
	p := config.Policy{
		Name:    "check",
		Timeout: f.timeout,
		Config:  []byte(f.settings),
		Plugin:  config.Plugin{Path: f.path, SHA256: f.sha256, Args: f.args, Env: f.env, SocketDir: f.sockets},
	}

	for _, file := range f.files {
		i := len(file) - 65 // length of "=" and the checksum
		if i < 1 || file[i] != '=' {
			return p, cli.UsageErrorf("--file %s: write PATH=SHA256", file)
		}
		p.Plugin.Files = append(p.Plugin.Files, config.PluginFile{Path: file[:i], SHA256: file[i+1:]})
	}

	if f.sha256 == "" {
		return p, cli.UsageErrorf("--sha256 is missing: write what sha256sum %s prints", f.path)
	}
	return p, nil
}

// buildTrials returns the plugins to test.
func (f *checkFlags) buildTrials(cmd *cobra.Command, file string, names []string) ([]trial, error) {
	switch {
	case f.traffic.rounds < 1 || f.traffic.rounds > 1_000_000:
		return nil, cli.UsageErrorf("--rounds: write 1 to 1000000")
	case len(f.traffic.clientID) > math.MaxInt16:
		return nil, cli.UsageErrorf("--client-id: write at most 32767 bytes")
	case f.traffic.topic == "" || f.traffic.group == "":
		return nil, cli.UsageErrorf("--topic and --group need a name")
	case f.traffic.partition < 0 || f.traffic.partition > maxPartition:
		return nil, cli.UsageErrorf("--partition: write 0 to %d", maxPartition)
	case f.traffic.offset < 0 || f.traffic.offset > maxOffset:
		return nil, cli.UsageErrorf("--offset: write 0 to %d", int64(maxOffset))
	case slices.ContainsFunc(f.traffic.headers, func(h string) bool { return !strings.Contains(h, "=") }):
		return nil, cli.UsageErrorf("--header: write NAME=VALUE")
	case f.traffic.deliveries < 0:
		return nil, cli.UsageErrorf("--delivery-count: write 0 to 32767")
	}

	if f.path != "" {
		if file != "" || len(names) > 0 || cmd.Flags().Changed(config.Rules) {
			return nil, cli.UsageErrorf("--path and the plugins of a configuration cannot be used together")
		}
		if f.settings != "" && !json.Valid([]byte(f.settings)) {
			return nil, cli.UsageErrorf("--settings is not JSON")
		}
		p, err := f.toPluginPolicy()
		return []trial{{policy: p, traffic: &f.traffic}}, err
	}

	for _, flag := range []string{"sha256", "arg", "file", "env", "socket-dir", "settings", "timeout"} {
		if cmd.Flags().Changed(flag) {
			return nil, cli.UsageErrorf("--%s works only with --path", flag)
		}
	}

	c, err := loadPolicies(cmd, file, false)
	if err != nil {
		return nil, err
	}

	var trials []trial
	var found, plugins []string
	for _, p := range c.Policies {
		canTry := p.Builtin == "" || p.Builtin == config.Rules
		if canTry {
			plugins = append(plugins, p.Name)
		}
		if len(names) > 0 && !slices.Contains(names, p.Name) {
			continue
		}

		found = append(found, p.Name)
		if canTry {
			f.traffic.deliveryLimit = cmp.Or(c.Audit.DeliveryLimits[f.traffic.group], c.Audit.DeliveryLimit)
			trials = append(trials, trial{
				policy:      p,
				traffic:     &f.traffic,
				groupLimits: c.Audit.DeliveryLimits,
				instance:    c.Audit.Instance,
			})
		} else if len(names) > 0 {
			return nil, cli.UsageErrorf("%s is a built-in policy, not a plugin", p.Name)
		}
	}

	for _, name := range names {
		if !slices.Contains(found, name) {
			return nil, cli.UsageErrorf("there is no policy %s; the plugins are %s", name, joinOrNone(plugins))
		}
	}

	if len(trials) == 0 {
		return nil, cli.UsageErrorf("no plugin is configured: use -c FILE, --rules FILE or --path PROGRAM")
	}
	return trials, nil
}

func joinOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
