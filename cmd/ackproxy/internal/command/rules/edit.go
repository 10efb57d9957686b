package rules

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

const sharedHelp = `The command only edits the rules file, with your own permissions, and keeps its comments and layout.
Name the file with --rules, or its ConfigMap with --configmap. The default is the rules file of the
proxy on this machine (--admin). --configmap uses your kubectl, and asks the pods that mount it.

The command waits until the proxies have applied the change. It checks the proxy at --admin, all
proxies of --from, or the pods that mount the ConfigMap. It rejects unknown groups and pods, and rule
keys that a running proxy does not support. If a check cannot run, the command warns and continues.

Exit codes:
  0  the file has the change, and so has each proxy that could be asked
  1  nothing was changed; or the file was, and a proxy lags or a time-out has passed
  2  the command line is wrong`

// checkTimeout is how long proxies that do not respond can delay a change. They are queried again afterwards.
const checkTimeout = 15 * time.Second

// options has the flags that all these commands share.
type options struct {
	file, configMap, context, admin string

	from      *cli.From
	dryRun    bool
	force     bool
	allowLoss bool
	timeout   time.Duration
	format    cli.OutputFormat
}

func addFlags(cmd *cobra.Command) *options {
	o := &options{from: cli.AddFromFlags(cmd)}
	f := cmd.Flags()
	f.StringVar(&o.file, "rules", "", "edit this rules `FILE`")
	f.StringVar(&o.configMap, "configmap", "",
		"edit the ConfigMap `NAMESPACE/NAME`; append /KEY unless the key is rules.yaml")
	f.StringVar(&o.context, "context", "", "`NAME` of kubectl's context, for --configmap")
	f.BoolVar(&o.dryRun, "dry-run", false, "check and show the change, and do not make it")
	f.DurationVar(&o.timeout, "timeout", 0,
		"wait for at most this `DURATION` (default 20s for the proxies, and 2m for held records)")
	f.Lookup("from").Usage = "ask the proxies that write to the audit topic at `kafka://HOST:PORT/TOPIC`"
	cli.AddAdminFlag(cmd, &o.admin)
	o.format.Flag(cmd)
	cmd.MarkFlagsMutuallyExclusive("rules", "configmap")
	return o
}

func (o *options) addForceFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.force, "force", false,
		"accept a group or a pod that no proxy has, and assume that a silent proxy has stopped")
}

// commandForSameTarget returns another command for the same file and the same proxies.
func commandForSameTarget(cmd *cobra.Command, command, arguments []string, flags ...string) string {
	flags = append(flags, cli.GivenFlags(cmd, "rules", "configmap", "context", "admin")...)
	if cmd.Flags().Changed("from") { // without it, only rules add takes the flags for the brokers
		flags = append(flags, cli.ConnectionFlags(cmd, "from", "config")...)
	}
	return suggest.Command(append(command, suggest.Arguments(arguments, flags)...)...)
}

// request is what a command wants.
type request struct {
	// plan is called again whenever the file turns out to have changed.
	plan          func(*ruleedit.Document) (change, error)
	waitsForDrain bool   // it waits until nothing is held
	successText   string // a sentence for when the change is active
	undoCommand   string // a command

	// onStoreKnown is called before plan. It may be nil.
	onStoreKnown func(*edit)
}

// store is where a rules file is kept.
type store interface {
	fmt.Stringer
	read(context.Context) ([]byte, error)
	// update replaces the file and its record of ended rules with the results of the editor, which may be called
	// several times. No other update comes in between.
	update(ctx context.Context, e editor) error
	// notifyProxies tells the proxies with these names, or all, that the file has changed, if they would notice that
	// only late.
	notifyProxies(ctx context.Context, names []string) error
}

// editor makes the new contents of a store.
type editor interface {
	applyChangeInMemory(rulesFile []byte) (*ruleedit.Document, error)
	// updatedEndedRules returns the record of ended rules for the prepared change, or nil if it stays as it is.
	updatedEndedRules(record []byte) []byte
	// setEndedRulesError says why the store changes the rules file without that record.
	setEndedRulesError(error)
}

// edit is one run of a command.
type edit struct {
	request
	*options
	ctx     context.Context
	out     *output
	store   store
	observe proxyStatusQuery

	change        change
	before, after *ruleedit.Document
	initial       fleetSnapshot      // from before the change
	ended         *ruleedit.Document // the record of ended rules, if the command has written it
	endedRulesErr error
	removals      []string // the rules that keep some members out of a resumed group
}

func (o *options) runEdit(cmd *cobra.Command, r request) error {
	if err := o.checkFlags(cmd); err != nil {
		return err
	}

	e := &edit{request: r, options: o, ctx: cli.ContextOf(cmd), out: newOutput(cmd, o)}
	if cmd.Flags().Changed("from") {
		cli.KeepWaitingForBrokers(cmd) // --timeout is the limit
		topic, _, err := o.from.Open(cmd)
		if err != nil {
			return err
		}
		defer topic.Close()
		e.observe = newAuditTopicObserver(topic)
	}

	if err := e.locateRulesFileAndProxies(cmd); err != nil {
		return toExitError(err)
	}
	if e.onStoreKnown != nil {
		e.onStoreKnown(e)
	}
	if err := e.checkAndWriteChange(); err != nil {
		return toExitError(err)
	}

	var err error
	if o.dryRun {
		e.printRemovals()
	} else {
		err = e.waitForProxies()
	}
	return errors.Join(toExitError(err), e.out.printResultIfJSON())
}

// toExitError ends a command with an error that may repeat text from anywhere.
func toExitError(err error) error {
	if _, isExit := errors.AsType[*cli.ExitError](err); isExit {
		return err
	}
	return cli.ReadFailed(err)
}

func (o *options) checkFlags(cmd *cobra.Command) error {
	given := cmd.Flags().Changed
	for _, name := range []string{"rules", "configmap", "context", "admin"} {
		if given(name) && cmd.Flags().Lookup(name).Value.String() == "" { // as from a variable that is not set
			return cli.UsageErrorf("--%s is empty", name)
		}
	}

	needsFrom := !given("from") && cmd.Flags().Lookup(allowLossFlag) == nil // rules add also reads settings of groups
	switch {
	case given("context") && !given("configmap"):
		return cli.UsageErrorf("--context is for --configmap, which is missing")
	case given("config") && needsFrom:
		return cli.UsageErrorf(
			"-c has the credentials for --from, which is missing (for the rules file, write --rules FILE)")
	case cli.UsesKafkaFlags(cmd) && needsFrom:
		return cli.ErrKafkaFlagsNeedFrom
	case given("timeout") && o.timeout <= 0:
		return cli.UsageErrorf("--timeout: write a duration such as 5m")
	}

	return nil
}

// locateRulesFileAndProxies finds the file, and the proxies unless --from has named them.
func (e *edit) locateRulesFileAndProxies(cmd *cobra.Command) error {
	baseURL, err := cli.LocalAdminURL(e.admin)
	if err != nil {
		return err
	}

	atPort := newAdminPortObserver(baseURL)
	if e.observe == nil && e.admin != "" {
		e.observe = atPort
	}

	own := atPort
	switch {
	case e.configMap != "":
		m, err := newConfigMap(e.configMap, e.context, e.out.warnOnce, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		e.store = m
		own = m.observePods
	case e.file != "":
		f := &file{path: e.file}
		e.store, own = f, f.observeOnlyIfProxyReadsFile(baseURL, atPort)
	default:
		if e.store, err = findLocalProxyRulesFile(e.ctx, baseURL); err != nil {
			return err
		}
	}

	if e.observe == nil {
		e.observe = own
	}

	e.out.File = e.store.String()
	return nil
}

// applyChangeInMemory makes the change in memory.
func (e *edit) applyChangeInMemory(text []byte) (after *ruleedit.Document, err error) {
	if e.before, err = ruleedit.Parse(text); err != nil {
		return nil, fmt.Errorf("fix the file first: %w", err)
	}
	if e.change, err = e.plan(e.before); err != nil {
		return nil, err
	}
	e.after, err = e.change.applyAndDropExpiredPauses(e.before)
	return e.after, err
}

// checkAndWriteChange checks the change, and makes it. Querying the proxies can take long, so the file is read again
// afterwards.
func (e *edit) checkAndWriteChange() error {
	text, err := e.store.read(e.ctx)
	if err == nil {
		_, err = e.applyChangeInMemory(text)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", e.store, err)
	}

	queryCtx, cancel := failover.WithTimeout(e.ctx, checkTimeout)
	e.initial = e.observe(queryCtx, nil)
	cancel()

	if err := e.checkChange(); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if !e.dryRun {
		if err := e.store.update(e.ctx, e); err != nil {
			return fmt.Errorf("%s: %w", e.store, err)
		}
	}

	e.reportChange()
	return e.checkEndedRulesSaved()
}

func (e *edit) reportChange() {
	out := e.out
	out.SHA256 = e.after.Checksum()
	out.Diff = append(out.Diff, ruleedit.Diff(e.before, e.after)...)

	for _, r := range e.before.Rules {
		if e.after.Rule(r.Name) == nil {
			out.Removed = append(out.Removed, r.Name)
		}
	}

	for _, r := range e.after.Rules {
		if old := e.before.Rule(r.Name); old == nil {
			out.Added = append(out.Added, r.Name)
		} else if !reflect.DeepEqual(*old, r) {
			out.Replaced = append(out.Replaced, r.Name)
		}
	}

	out.printChange()
	if p := e.change.resumes; p != nil && len(e.change.remove) == 0 && e.change.noSlowStart == nil {
		out.printUnlessJSON("The file has no rule that ackproxy pause has added for %s.",
			term.Visible(p.Group+podSuffix(p.Pod)))
	}
	e.warnOfOtherPauses()
}

func podSuffix(pod string) string {
	if pod == "" {
		return ""
	}
	return " on " + pod
}
