package cli

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

// settingFlags lists the flags of run that set a setting.
var settingFlags = []struct{ name, path, value, usage string }{
	{"listen", "listen.bootstrap", "ADDR",
		"listen here for the first connection of each client; the ports for brokers use the same host"},
	{"upstream", "upstream.bootstrap", "ADDR,ADDR", "Kafka brokers to connect to first"},
	{"advertise", "listen.advertise", "HOST", "host name or address under which clients reach this proxy"},
	{"broker-ports", "listen.broker_ports.base", "BASE", "serve broker N on port BASE + N; 0 takes free ports"},
	{"admin", "admin.listen", "ADDR|none", "serve the web UI, metrics and health checks here; none disables them"},
	{"state", "state.dir", "DIR", "directory for known broker addresses, the audit journal and waiting dead letters"},
	{"log-level", "log.level", "LEVEL", "log level: trace, debug, info, warn or error"},
}

// textValue is a flag whose value is checked later, together with all other settings. It implements pflag.Value.
type textValue struct{ text, kind string }

// String returns the text.
func (t *textValue) String() string { return t.text }

// Type returns the placeholder for the value in the help.
func (t *textValue) Type() string { return t.kind }

// Set accepts any text.
func (t *textValue) Set(s string) error { t.text = s; return nil }

// AddSettingFlags adds the flags that set a setting.
func AddSettingFlags(cmd *cobra.Command) {
	defaults := map[string]string{}
	for _, s := range config.Settings() {
		defaults[s.Path] = s.Default
	}

	for _, f := range settingFlags {
		cmd.Flags().Var(&textValue{kind: f.value}, f.name, f.usage+" (default "+defaults[f.path]+")")
	}

	AddKafkaFlags(cmd)
	AddRulesFlag(cmd)
	cmd.Flags().StringArray("audit", nil,
		"write the audit log to `SINK`: stdout, file:PATH, kafka:TOPIC or none; may be repeated (default stdout)")
	cmd.Flags().String("audit-keep", "",
		"compress old audit files, and delete the oldest to stay below `SIZE`, such as 1GiB (default: keep all)")
}

// AddRulesFlag adds --rules.
func AddRulesFlag(cmd *cobra.Command) {
	cmd.Flags().String(config.Rules, "", "YAML `FILE` with rules for acknowledgements and deliveries")
}

// AddConfigFlag adds -c.
func AddConfigFlag(cmd *cobra.Command) *string {
	return cmd.Flags().StringP("config", "c", "", "YAML configuration `FILE`")
}

// Sources collects the settings from a command's flags and from the environment.
func Sources(cmd *cobra.Command, file string, builtins map[string]config.Builtin) (config.Sources, error) {
	s := config.Sources{File: file, Environ: os.Environ(), Builtins: builtins}
	if file == "" && cmd.Flags().Changed("config") {
		return s, UsageErrorf("-c: the name of the file is empty")
	}

	for _, f := range settingFlags {
		if flag := cmd.Flags().Lookup(f.name); flag != nil && flag.Changed {
			s.Flags = append(s.Flags, config.Flag{Name: "--" + f.name, Path: f.path, Value: flag.Value.String()})
		}
	}

	kafka, err := settingsFromKafkaFlags(cmd)
	if err != nil {
		return s, err
	}

	s.Flags = append(s.Flags, kafka...)
	if flag := cmd.Flags().Lookup(config.Rules); flag != nil && flag.Changed {
		s.Flags = append(s.Flags, config.Flag{Name: "--rules", Path: config.Rules, Value: flag.Value.String()})
	}
	if cmd.Flags().Lookup("audit") != nil && cmd.Flags().Changed("audit") {
		s.Audit, _ = cmd.Flags().GetStringArray("audit")
	}
	if flag := cmd.Flags().Lookup("audit-keep"); flag != nil && flag.Changed {
		s.AuditKeep = new(flag.Value.String())
	}

	return s, nil
}

// EnvironmentTitle is the first line of a list of variables in a help text.
const EnvironmentTitle = "Environment variables, with their settings and defaults (an empty variable counts as not set):"

// EnvironmentHelp lists the variable of each setting for "help environment".
func EnvironmentHelp() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, s := range config.Settings() {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", s.Env, s.Path, s.Default)
	}
	w.Flush()
	return b.String()
}

// PrintWarnings prints the warnings of a report.
func PrintWarnings(w io.Writer, r config.Report) {
	for _, p := range r.Warnings {
		fmt.Fprintln(w, "warning: "+p.String())
	}
}

func warnOnce(cmd *cobra.Command, warning string) {
	text := "warning: " + term.Visible(warning)
	if cmd.Annotations[text] != "" {
		return
	}
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[text] = "printed"
	cmd.PrintErrln(text)
}

// PluginFileKeys matches the keys of plugin files.
var PluginFileKeys = regexp.MustCompile(`^policies\[[0-9]+\]\.plugin\.(files\[[0-9]+\]\.)?(path|sha256)$`)
