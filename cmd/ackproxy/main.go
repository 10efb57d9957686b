// Java accepts certificates with a negative serial number, and older copies of its cacerts have one.
//go:debug x509negativeserial=1

// Command ackproxy is a proxy for the Kafka protocol that shows what happens to the records of share groups.
//
// Each command has a package in internal/command, with a function New that builds it. Only this directory knows about
// YAML, environment variables and exit statuses.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/audit"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/completion"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/decode"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/demo"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/dlq"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/explain"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/inject"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/kubectl"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/live"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/plugins"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/report"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/rules"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/setup"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/status"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/tail"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/validate"
	versioncmd "github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/version"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func main() {
	buildinfo.Set(version, commit)
	limit, _ := config.ReadMemoryLimit() // run reports a limit that cannot be read
	limit.Apply(1)

	switch args := os.Args[1:]; {
	case kubectl.IsPlugin(os.Args[0]):
		os.Exit(kubectl.Run(newRootCmd, args))
	case kubectl.IsInPod(args):
		os.Exit(kubectl.RunInPod(newRootCmd(), args))
	default:
		os.Exit(cli.Execute(newRootCmd(), args, os.Stdin, os.Stdout, os.Stderr))
	}
}

func newRootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "ackproxy",
		Short: "A Kafka proxy for share groups, with an audit log of every acknowledgement",
		Long: `ackproxy is a proxy between Kafka clients and brokers, made for share groups (KIP-932). It sees
every acknowledgement, joins it with the broker's response, and writes both to an audit log.
Clients connect to ackproxy as if it were a broker, and need no code changes. Set their
bootstrap.servers to the proxy, and their security.protocol to match the proxy's listener.`,
		Example: `  ackproxy demo --open
  ackproxy init --bootstrap-server localhost:9092
  ackproxy run -c ackproxy.yaml
  ackproxy report
  ackproxy pause payouts --for 30m
  ackproxy explain orders/3/1048`,
		Version:       buildinfo.ReadVersion().Version,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	root.CompletionOptions.DisableDefaultCmd = true
	for _, g := range []struct {
		id, title string
		commands  []*cobra.Command
	}{
		{"run", "Run the proxy:", []*cobra.Command{demo.New(), setup.NewInit(), setup.NewACLs(), run.New(),
			status.New(), validate.New(), inject.New()}},
		{"records", "Find out what happened to records:", []*cobra.Command{report.New(), explain.New(), tail.New(),
			live.New(), audit.New(), dlq.New(), decode.New()}},
		{"incident", "End an incident:", []*cobra.Command{rules.NewPause(), rules.NewResume(), rules.New()}},
		{"test", "Test consumers and policies:", []*cobra.Command{chaos.New(), plugins.New()}},
		{"other", "Other commands:", []*cobra.Command{versioncmd.New(), completion.New()}},
	} {
		root.AddGroup(&cobra.Group{ID: g.id, Title: g.title})
		for _, c := range g.commands {
			c.GroupID = g.id
			root.AddCommand(c)
		}
	}

	addHelpCommandAndTopics(root)
	addDidYouMeanHints(root)
	return root
}

// Set with -ldflags "-X main.version=… -X main.commit=…".
var version, commit string
