package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

func init() { cobra.AddTemplateFunc("plainFlagUsages", plainFlagUsages) }

// addHelpCommandAndTopics adds the help command and the help topics.
func addHelpCommandAndTopics(root *cobra.Command) {
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages", " | plainFlagUsages"))
	root.AddCommand(&cobra.Command{
		Use:     "environment",
		Short:   "Environment variables that configure the proxy",
		Long:    cli.EnvironmentTitle + "\n" + cli.EnvironmentHelp(),
		Example: "  ackproxy help environment",
	}, &cobra.Command{
		Use:     "connecting",
		Short:   "Which flags name brokers and credentials",
		Long:    connectingHelp,
		Example: "  ackproxy help connecting",
	})

	root.SetHelpCommandGroupID("other")
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if c.Name() == "help" {
			c.Short = "Show the help of a command"
			c.Long = `Show the help of a command. "ackproxy COMMAND -h" does the same.`
			c.Example = "  ackproxy help run"
		}
	}
}

const connectingHelp = `With one Kafka cluster, use the same flags as with Kafka's own tools, or the proxy's configuration:
  --bootstrap-server ADDR   the brokers
  --command-config FILE     client properties with the brokers, TLS settings and credentials
  -c FILE                   the proxy's configuration file
  --from kafka:TOPIC        the audit topic on that cluster

If the audit topic and the share groups are on different clusters:
  --from kafka://ADDR/TOPIC   the audit topic; its credentials come from --command-config or -c
  --upstream ADDR             the brokers of the share groups
  --source FILE               TLS settings and credentials for the share groups, never for --from

Commands that talk to a running proxy find it with --admin ADDR. Without any of the flags above,
the dlq commands ask the proxy on this machine for its brokers, and connect without credentials.`

// plainSwitch hides that a value is Boolean, so that pflag prints no "[=true|false]" after its flag.
type plainSwitch struct{ pflag.Value }

// Type returns no placeholder.
func (plainSwitch) Type() string { return "" }

// String returns the zero value, so that pflag prints no default.
func (plainSwitch) String() string { return "false" }

// plainFlagUsages formats copies of the flags, so parsing is not affected.
func plainFlagUsages(flags *pflag.FlagSet) string {
	shown := pflag.NewFlagSet("", pflag.ContinueOnError)
	shown.SortFlags = flags.SortFlags
	flags.VisitAll(func(original *pflag.Flag) {
		flag := *original
		if flag.Value.Type() == "bool" {
			flag.Value = plainSwitch{flag.Value}
			flag.NoOptDefVal = ""
		}
		shown.AddFlag(&flag)
	})
	return shown.FlagUsages()
}
