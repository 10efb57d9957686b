package kubectl

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
)

const (
	defaultChartNamespace = "ackproxy"

	besideRemedy = "for a sidecar's files and credentials, use " + suggest.BesideScript + " COMMAND"
)

// invocation is one command line of the plugin.
type invocation struct {
	newRoot func() *cobra.Command

	namespace, chartNamespace, context, kubeconfig string
	pluginFlags                                    []string // those four, as far as the user has set them

	args      []string       // without the plugin's flags
	cmd       *cobra.Command // with parsed flags; it never runs
	name      string         // such as "dlq redrive"
	wantsHelp bool
	isInvalid bool
}

func parseInvocation(newRoot func() *cobra.Command, args []string) (*invocation, error) {
	root := newRoot()
	c := &invocation{newRoot: newRoot, chartNamespace: defaultChartNamespace, args: []string{}}
	if err := c.extractPluginFlags(root, args); err != nil {
		return nil, err
	}
	if len(c.args) > 0 && c.args[0] == "help" {
		c.args = append(c.args[1:], "--help")
	}

	cmd, rest, err := root.Find(c.args)
	c.cmd = cmd
	c.name = strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), root.Name()))
	cmd.InitDefaultHelpFlag()
	err = errors.Join(err, cmd.ParseFlags(rest))
	c.wantsHelp, _ = cmd.Flags().GetBool("help")
	c.isInvalid = err != nil || cmd.ValidateArgs(cmd.Flags().Args()) != nil
	return c, nil
}

// extractPluginFlags separates the plugin's flags from the command. They may stand anywhere before "--".
func (i *invocation) extractPluginFlags(root *cobra.Command, args []string) error {
	targets := map[string]*string{
		"-n":                &i.namespace,
		"--namespace":       &i.namespace,
		"--chart-namespace": &i.chartNamespace,
		"--context":         &i.context,
		"--kubeconfig":      &i.kubeconfig,
	}

	for len(args) > 0 && args[0] != "--" {
		cmd, _, _ := root.Find(i.args) // parseInvocation reports an unknown command
		name, value, isJoined := strings.Cut(args[0], "=")
		if !isJoined && len(name) > len("-n") && strings.HasPrefix(name, "-n") {
			name, value, isJoined = "-n", name[len("-n"):], true
		}

		words := 1
		usesNextArg := !isJoined && len(args) > 1 && (targets[name] != nil || flagTakesValue(cmd, name))
		if usesNextArg {
			value = args[1]
			words = 2
		}

		isLineCount := name == "-n" && cmd.Name() == "tail" && strings.Trim(value, "0123456789") == ""
		switch {
		case targets[name] == nil || isLineCount:
			i.args = append(i.args, args[:words]...)
		case value == "" || strings.HasPrefix(value, "-"): // as from a variable that is not set
			return cli.UsageErrorf("%s needs a value", name)
		default:
			*targets[name] = value
			i.pluginFlags = append(i.pluginFlags, name, value)
		}

		args = args[words:]
	}

	i.args = append(i.args, args...)
	return nil
}

func flagTakesValue(cmd *cobra.Command, written string) (takes bool) {
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if written == "--"+flag.Name || (flag.Shorthand != "" && written == "-"+flag.Shorthand) {
			takes = flag.NoOptDefVal == ""
		}
	})
	return takes
}

// isCommand reports whether the command is one of some commands, or a subcommand of one.
func (i *invocation) isCommand(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(i.name+" ", name+" ") })
}

func (i *invocation) hasFlag(name string) bool { return i.cmd.Flags().Changed(name) }

// setFlag overrides a flag of the command, if the command has it and the value is not empty.
func (i *invocation) setFlag(name, value string) {
	if value == "" || i.cmd.Flags().Lookup(name) == nil {
		return
	}
	end := len(i.args)
	if before := i.cmd.ArgsLenAtDash(); before >= 0 {
		end -= i.cmd.Flags().NArg() - before + 1
	}
	i.args = slices.Insert(i.args, end, suggest.Flag("--"+name, value)...)
}

// auditFileArgs returns the arguments that name audit files.
func (i *invocation) auditFileArgs() []string {
	args := i.cmd.Flags().Args()
	switch {
	case i.editsRules():
		return nil
	case i.isCommand("explain") && len(args) > 0:
		return args[1:]
	}
	return args
}

// refuseLocalInput refuses paths, which would mean other files in a pod, and addresses, which only the chart may set.
func (i *invocation) refuseLocalInput() (err error) {
	for _, file := range i.auditFileArgs() {
		if file != "-" {
			return cli.UsageErrorf("%q is a local path, and the command runs in a pod "+
				"(run ackproxy without kubectl, or write - and pipe the file in)", file)
		}
	}

	i.cmd.Flags().Visit(func(flag *pflag.Flag) {
		switch placeholder, _ := pflag.UnquoteUsage(flag); {
		case slices.Contains(streamedFlags, flag.Name):
		case placeholder == "FILE" || placeholder == "DIR":
			err = cli.UsageErrorf("--%s names a local path, and the plugin takes its settings from the cluster "+
				"(leave the flag out, or run ackproxy without kubectl; %s)", flag.Name, besideRemedy)
		case slices.Contains(suggest.ClusterFlags, "--"+flag.Name):
			err = cli.UsageErrorf("--%s: the plugin takes the brokers and the audit topic from the chart "+
				"(leave the flag out, or run ackproxy without kubectl)", flag.Name)
		}
	})
	return err
}
