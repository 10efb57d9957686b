// Package remedy writes the commands that apply what a finding advises, for the report and the web UI. Start with
// Target.
package remedy

import (
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Target says how commands reach the proxies of a finding, and their rules file.
type Target struct {
	Program suggest.Program
	Flags   []string
}

// FixCommand returns the command that applies the remedy of a finding, or nothing.
func (t Target) FixCommand(f *findings.Finding) string {
	r := f.Remedy
	switch {
	case r == nil:
		return ""
	case !r.Pause:
		return t.Program.Command(slices.Concat([]string{"rules", "add"}, r.Rules, t.Flags)...)
	}
	return t.formatCommand([]string{"pause"}, f.Group, r.Pod)
}

// MissingPrerequisite says what is missing before the commands of a finding can work, or returns "".
func MissingPrerequisite(f *findings.Finding) string {
	if len(f.NoRulesFile) == 0 {
		return ""
	}
	return "Before you run the command, give " + english.NamedList("proxy", f.NoRulesFile, 3) +
		" a rules file, which needs a restart and can cause redeliveries. " +
		`Write the proxy's present rules, or "rules: []", into a file. Then restart the proxy with --rules FILE. ` +
		"In Kubernetes, name a ConfigMap in the pod's annotation ackproxy.io/rules."
}

// EndCommand returns the command that ends the rule of an active limit, or nothing.
func (t Target) EndCommand(f *findings.Finding) string {
	if _, byRule := f.Causes[event.ReasonRule]; f.Kind != findings.Limited || !f.Ongoing || !byRule {
		return ""
	}
	switch f.LimitedBy {
	case (&ruleedit.Pause{Group: f.Group}).Name():
		return t.formatCommand([]string{"resume"}, f.Group, "")
	case (&ruleedit.Pause{Group: f.Group, Pod: f.Proxy}).Name():
		return t.formatCommand([]string{"resume"}, f.Group, f.Proxy)
	}
	return t.formatCommand([]string{"rules", "remove"}, f.LimitedBy, "")
}

func (t Target) formatCommand(name []string, argument, pod string) string {
	flags := t.Flags
	if pod != "" {
		flags = append(suggest.Flag("--pod", pod), flags...)
	}
	return t.Program.Command(append(name, suggest.Arguments([]string{argument}, flags)...)...)
}
