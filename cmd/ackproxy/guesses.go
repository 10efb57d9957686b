package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
)

// commandGuesses lists commands that do not exist but are natural to try, with the command that does the job.
var commandGuesses = []struct{ parent, words, command string }{
	{"ackproxy", "start serve server proxy up", "run"},
	{"ackproxy", "setup configure new", "init"},
	{"ackproxy", "acl permissions grant", "acls"},
	{"ackproxy", "unpause continue", "resume"},
	{"ackproxy", "suspend drain evict kick", "pause"},
	{"ackproxy", "log logs follow watch events", "tail"},
	{"ackproxy", "list ls ps info health proxies", "status"},
	{"ackproxy", "lag groups describe stats diagnose doctor top", "report"},
	{"ackproxy", "trace find search why history", "explain"},
	{"ackproxy", "ui web webui dashboard", "live"},
	{"ackproxy", "check lint config", "validate"},
	{"ackproxy", "throttle limit rate-limit", "rules add"},
	{"ackproxy", "replay redrive retry requeue", "dlq redrive"},
	{"ackproxy", "inspect dead-letters deadletters dlt", "dlq inspect"},
	{"ackproxy", "purge erase", "dlq purge"},
	{"ackproxy", "verify", "audit verify"},
	{"ackproxy", "export", "audit export"},
	{"ackproxy", "test fault faults", "chaos"},
	{"ackproxy", "policy policies", "plugins list"},
	{"ackproxy", "env", "help environment"},
	{"rules", "list ls show get status describe", "status"},
	{"rules", "delete del rm clear disable", "rules remove"},
	{"rules", "create set apply new edit update enable", "rules add"},
	{"rules", "validate check lint", "validate --rules FILE"},
	{"rules", "test try", "plugins check --rules FILE"},
	{"rules", "pause", "pause"},
	{"rules", "resume unpause", "resume"},
	{"dlq", "replay retry requeue resend reprocess restore return", "dlq redrive"},
	{"dlq", "list ls status count stats describe", "dlq inspect"},
	{"dlq", "get read peek tail view cat print", "dlq show"},
	{"dlq", "drop skip ignore", "dlq discard"},
	{"dlq", "delete del remove rm erase clear clean prune", "dlq purge"},
	{"chaos", "stop disarm disable clear reset cancel", "chaos off"},
	{"chaos", "start inject on enable add", "chaos arm"},
	{"chaos", "run", "chaos test"},
	{"chaos", "ls scenarios show", "chaos list"},
	{"audit", "tail follow log logs show list ls read", "tail"},
	{"audit", "check validate", "audit verify"},
	{"audit", "dump copy download", "audit export"},
	{"audit", "search find query explain", "explain"},
	{"audit", "report stats", "report"},
	{"plugins", "ls show", "plugins list"},
	{"plugins", "test validate verify run", "plugins check"},
	{"plugins", "status", "status"},
}

// addDidYouMeanHints makes unknown commands and flags point to the right ones. A guess is never run, because it may be
// wrong.
func addDidYouMeanHints(root *cobra.Command) {
	root.SetFlagErrorFunc(explainFlagError)
	for _, cmd := range append(slices.Clone(root.Commands()), root) {
		if cmd.HasSubCommands() {
			cmd.Args = rejectUnknownCommand
			cmd.SuggestionsMinimumDistance = 2
		}
		if cmd.Name() == "run" || cmd.Name() == "validate" {
			cmd.Args = rejectConfigAsArgument
		}
	}
}

func rejectConfigAsArgument(cmd *cobra.Command, args []string) error {
	if err := cobra.NoArgs(cmd, args); err != nil {
		return cli.UsageErrorf("%w (for a configuration file, write -c FILE)", err)
	}
	return nil
}

func rejectUnknownCommand(cmd *cobra.Command, args []string) error {
	err := cobra.NoArgs(cmd, args)
	if err == nil {
		return nil
	}
	if command := intendedCommand(cmd, args[0]); command != "" {
		return cli.UsageErrorf("%w (did you mean %q?)", err, command)
	}
	if args[0] == "stop" && !cmd.HasParent() {
		return cli.UsageErrorf(`%w (SIGTERM stops a proxy gracefully, and "ackproxy pause" pauses a share group)`, err)
	}
	if args[0] == "reload" {
		return cli.UsageErrorf(
			"%w (a proxy reloads its rules file and certificates automatically; other settings need a restart)", err)
	}

	return err
}

func intendedCommand(parent *cobra.Command, word string) string {
	for _, guess := range commandGuesses {
		if guess.parent == parent.Name() && slices.Contains(strings.Fields(guess.words), word) {
			return "ackproxy " + guess.command
		}
	}
	if similar := parent.SuggestionsFor(word); len(similar) > 0 && word != "" {
		return parent.CommandPath() + " " + similar[0]
	}
	return ""
}

func explainFlagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 { // the flag belongs to a guessed command
		return rejectUnknownCommand(cmd, args)
	}
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return err
	}
	if hint := flagHint(cmd, unknown.GetSpecifiedName()); hint != "" {
		return cli.UsageErrorf("%w (%s)", err, hint)
	}
	return err
}

// flagHint covers flags that other commands or other Kafka tools have.
func flagHint(cmd *cobra.Command, name string) string {
	has := func(flag string) bool { return cmd.Flags().Lookup(flag) != nil }
	switch {
	case name == "group" && strings.HasSuffix(cmd.Use, " GROUP"):
		return fmt.Sprintf("write %s GROUP", cmd.CommandPath())
	case name == "group" && has("afresh"):
		return "to continue runs that had --group NAME, write --afresh with the same NAME; " +
			"to choose a share group, write --filter group=NAME"
	case name == "group" && has("filter"):
		return "write --filter group=NAME"
	case (name == "c" || name == "config") && has("admin"):
		return "this command talks to a running proxy: give its admin.listen address with --admin"
	case slices.Contains([]string{"bootstrap", "bootstrap-servers", "broker", "brokers", "broker-list"}, name) &&
		has("bootstrap-server"):
		return "write --bootstrap-server"
	case name == "json" && has("output"):
		return "write -o json"
	}

	return ""
}
