// Package kubectl is the plugin "kubectl ackproxy". It decides where a command runs, and calls kubectl for the rest.
// Start with invocation.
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

	// statusSuccessInPod stands for 0, because kubectl exec also exits with 0 when its connection is cut.
	statusSuccessInPod = 100
)

const usage = `Run ackproxy's commands for the sidecars of the chart ackproxy-inject.

Usage:
  kubectl ackproxy COMMAND [flags]

Commands:
  report, status, explain, tail, audit, validate   run in the pod of the web UI, or else as the operator
  pause, resume, rules                             edit the rules ConfigMap of an application
  dlq, and the searches of explain                 run in a short-lived pod, as the operator

Examples:
  kubectl ackproxy report --group billing
  kubectl ackproxy pause billing -n shop
  kubectl ackproxy dlq redrive --topic dlq.orders --dry-run
  kubectl ackproxy dlq ui
` + flagsHelp + `
The exit code is the command's own, or 125 if it could not be started or has no result.
`

const flagsHelp = `
Flags of the plugin. Brokers and credentials come from the chart, so their flags do not apply:
  -n, --namespace NAME         the application's namespace, for rule changes and a team's own operator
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
	call, err := parseInvocation(newRoot, args)
	if err == nil {
		err = call.dispatch()
	}
	if err == nil {
		return 0
	}

	exit, ok := errors.AsType[*cli.ExitError](err)
	if !ok {
		exit = &cli.ExitError{Status: statusNoResult, Err: err}
	}
	if exit.Err != nil {
		fmt.Fprintln(os.Stderr, "ackproxy:", exit.Err)
	}
	return exit.Status
}

func (i *invocation) dispatch() error {
	if i.kubeconfig != "" { // the rules commands also start kubectl
		if _, err := os.Stat(i.kubeconfig); err != nil { // kubectl ignores a missing file in the variable
			return cli.UsageErrorf("--kubeconfig: %w", err)
		}
		if err := os.Setenv("KUBECONFIG", i.kubeconfig); err != nil {
			return err
		}
	}

	switch {
	case i.name == "" && (len(i.args) == 0 || i.wantsHelp):
		fmt.Print(usage)
		return nil
	case i.isCommand("version", "acls", "init", "inject", "decode"):
		return i.runLocally()
	case i.wantsHelp && !i.isPluginCommand():
		return i.runLocally()
	}

	suggest.UseKubectl(suggest.Kubectl{Flags: i.pluginFlags})
	switch {
	case i.wantsHelp:
		return i.printHelp()
	case i.isInvalid || i.cmd.HasSubCommands(): // ackproxy says what is wrong
		return i.runLocally()
	case i.isCommand("dlq refused", "plugins") || i.hasFlag("spool"):
		return cli.UsageErrorf("this needs a sidecar's own disk (%s)", besideRemedy)
	case i.isHealthProbe():
		return cli.UsageErrorf("this would check the web UI, and no sidecar (to see the sidecars, run: %s)",
			suggest.Command("status"))
	case i.isCommand("chaos"):
		return cli.UsageErrorf(
			"faults are injected in one sidecar (use kubectl exec POD -c ackproxy -- /ackproxy chaos)")
	case i.isCommand("live"):
		return cli.UsageErrorf("the chart runs the web UI (open it with: %s)",
			i.suggestKubectlCommand("port-forward", "service/"+liveName, "9464"))
	case !i.isPluginCommand():
		return cli.UsageErrorf("%s is not a command of the plugin (run it without kubectl)", i.name)
	}

	if err := i.refuseLocalInput(); err != nil {
		return err
	}

	if i.editsRules() {
		return i.editRules(context.Background())
	}

	ctx, stop := notifyAtInterrupt(context.Background())
	defer stop()

	err := i.runInPod(ctx)
	if ctx.Err() == nil {
		return err
	}

	exit := &cli.ExitError{Status: statusInterrupted}
	// the signal has also ended kubectl, so the summary is lost
	if i.isCommand("dlq redrive") && !i.hasFlag("dry-run") {
		exit.Err = errors.New("interrupted: some records may have been replayed " +
			"(run the command again to continue, or add --dry-run to count the rest)")
	}
	return exit
}

// notifyAtInterrupt catches each signal that must leave time to delete the operator's pod.
func notifyAtInterrupt(ctx context.Context) (context.Context, context.CancelFunc) {
	return signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
}

// isPluginCommand reports whether the plugin has a place to run the command.
func (i *invocation) isPluginCommand() bool {
	return i.editsRules() || i.isCommand("report", "status", "explain", "tail", "audit", "validate", "dlq")
}

func (i *invocation) editsRules() bool { return i.isCommand("pause", "resume", "rules") }

// isHealthProbe reports whether the command checks the health of the pod in which it runs.
func (i *invocation) isHealthProbe() bool {
	return i.isCommand("status") && (i.hasFlag("check") || i.hasFlag("check-live"))
}

// needsOperatorRole reports whether the command needs more than the reader's role.
func (i *invocation) needsOperatorRole() bool {
	isSearch := slices.ContainsFunc([]string{"key", "key-hex", "header", "contains", "trace"}, i.hasFlag)
	return i.isCommand("dlq") || (i.isCommand("explain") && isSearch)
}

func (i *invocation) runLocally() error {
	return &cli.ExitError{Status: cli.Execute(i.newRoot(), i.args, os.Stdin, os.Stdout, os.Stderr)}
}
