// Package kubectl is the plugin "kubectl ackproxy". It decides where a command runs, and calls kubectl for the rest. Start with invocation.
package kubectl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
)

const (
	statusNoResult    = 125 // as in beside.sh
	statusInterrupted = 130
)

const usage = `Run ackproxy's commands for the sidecars of the chart ackproxy-inject.

Usage:
  kubectl ackproxy COMMAND [flags]

Commands:
  report, status, explain, tail, audit, validate   run in the pod of the web UI
  pause, resume, rules                             edit the rules ConfigMap of an application
  dlq, and the searches of explain                 run in a short-lived pod, as the operator

Examples:
  kubectl ackproxy report --group billing
  kubectl ackproxy pause billing -n shop
  kubectl ackproxy dlq redrive --topic dlq.orders --dry-run
` + flagsHelp + `
The exit code is the command's own, or 125 if it could not be started.
`

const flagsHelp = `
Flags of the plugin. Brokers and credentials come from the chart, so their flags do not apply:
  -n, --namespace NAME         the application's namespace, for rule changes (default: where the group runs)
      --chart-namespace NAME   the namespace of the chart (default ackproxy)
      --context NAME           kubectl's context
      --kubeconfig FILE        kubectl's configuration
`

// IsPlugin reports whether a path of this binary has the name under which kubectl finds it.
func IsPlugin(path string) bool {
	return strings.TrimSuffix(filepath.Base(path), ".exe") == "kubectl-ackproxy"
}

// Run runs a command line of the plugin, and returns its exit code. newRoot builds the commands of ackproxy.
func Run(newRoot func() *cobra.Command, args []string) int {
	call, err := parseCall(newRoot, args)
	if err == nil {
		err = call.dispatch()
	}
	if err == nil {
		return 0
	}

	exit, ok := errors.AsType[*cli.Exit](err)
	if !ok {
		exit = &cli.Exit{Status: statusNoResult, Err: err}
	}
	if exit.Err != nil {
		fmt.Fprintln(os.Stderr, "ackproxy:", exit.Err)
	}
	return exit.Status
}

func (c *call) dispatch() error {
	if c.kubeconfig != "" { // the rules commands also start kubectl
		if _, err := os.Stat(c.kubeconfig); err != nil { // kubectl ignores a missing file in the variable
			return cli.Misused("--kubeconfig: %w", err)
		}
		if err := os.Setenv("KUBECONFIG", c.kubeconfig); err != nil {
			return err
		}
	}

	switch {
	case c.name == "" && (len(c.args) == 0 || c.wantsHelp):
		fmt.Print(usage)
		return nil
	case c.isOneOf("version", "acls", "init", "inject", "decode"):
		return c.runHere()
	case c.wantsHelp && !c.isDispatched():
		return c.runHere()
	}

	suggest.UseKubectl(suggest.Kubectl{Flags: c.pluginFlags})
	switch {
	case c.wantsHelp:
		return c.printHelp()
	case c.isInvalid || c.cmd.HasSubCommands(): // ackproxy says what is wrong
		return c.runHere()
	case c.isOneOf("dlq refused", "plugins") || c.hasFlag("spool"):
		return cli.Misused("this needs a sidecar's own disk (%s)", besideRemedy)
	case c.isProbe():
		return cli.Misused("this would check the web UI, and no sidecar (to see the sidecars, run: %s)",
			suggest.Command("status"))
	case c.isOneOf("chaos"):
		return cli.Misused("faults are injected in one sidecar (use kubectl exec POD -c ackproxy -- /ackproxy chaos)")
	case c.isOneOf("live"):
		return cli.Misused("the chart runs the web UI (open it with: %s)",
			c.kubectlLine("port-forward", "service/"+liveName, "9464"))
	case !c.isDispatched():
		return cli.Misused("%s is not a command of the plugin (run it without kubectl)", c.name)
	}
	if err := c.refuseLocalInput(); err != nil {
		return err
	}

	if c.editsRules() {
		return c.editRules(context.Background())
	}

	// Each of these signals must leave time to delete the operator's pod.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	err := c.runInPod(ctx)
	if ctx.Err() == nil {
		return err
	}

	exit := &cli.Exit{Status: statusInterrupted}
	if c.isOneOf("dlq redrive") && !c.hasFlag("dry-run") { // the signal has also ended kubectl, so the summary is lost
		exit.Err = errors.New("interrupted: some records may have been replayed " +
			"(run the command again to continue, or add --dry-run to count the rest)")
	}
	return exit
}

// isDispatched reports whether the plugin has a place to run the command.
func (c *call) isDispatched() bool {
	return c.editsRules() || c.isOneOf("report", "status", "explain", "tail", "audit", "validate", "dlq")
}

func (c *call) editsRules() bool { return c.isOneOf("pause", "resume", "rules") }

// isProbe reports whether the command checks the health of the pod in which it runs.
func (c *call) isProbe() bool {
	return c.isOneOf("status") && (c.hasFlag("check") || c.hasFlag("check-live"))
}

// readsRecords reports whether the command needs more than the reader's role.
func (c *call) readsRecords() bool {
	isSearch := slices.ContainsFunc([]string{"key", "key-hex", "header", "contains", "trace"}, c.hasFlag)
	return c.isOneOf("dlq") || (c.isOneOf("explain") && isSearch)
}

func (c *call) runHere() error {
	return &cli.Exit{Status: cli.Execute(c.newRoot(), c.args, os.Stdin, os.Stdout, os.Stderr)}
}
