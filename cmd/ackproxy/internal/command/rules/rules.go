// Package rules has the commands "ackproxy pause", "resume" and "rules". Each makes a request for an edit, and edit.go
// takes it through the same steps: check it against the proxies (checks.go), change the file (file.go or configmap.go),
// and wait until the proxies have it (wait.go).
package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
)

// New returns the command "rules".
func New() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rules",
		Short: "Add a rule to the rules file, or remove one",
		Long: `Add a rule to the rules file, or remove one, and wait until the proxies have the change.
"ackproxy report" prints the rule for an incident, and "ackproxy status" lists the active rules.`,
		Example: `  ackproxy rules add '{name: go-slowly, match: {group: labels, type: fetch}, do: {rate_per_member: 3}}'
  ackproxy rules remove go-slowly`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	cmd.AddCommand(newAddCmd(), newRemoveCmd())
	return cmd
}

func newAddCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add RULE...",
		Short: "Add rules to the end of the file",
		Long: `Add rules to the end of the rules file. Each RULE is one argument, in YAML or JSON. It may
replace a dry run with its name. With type: fetch, these limit the deliveries to a group:

  do: {fit_lock: true}       each member takes only what it finishes in half a lock
  do: {max_records: 5}       each fetch takes at most 5 records
  do: {rate_per_member: 3}   each member gets 3 records per second

Do not use fit_lock for bulk work. With Quarkus, set retry-max-wait=1 on the channel before you add
any of these rules.

A rule with change: reject needs --allow-loss if a proxy writes no dead letters. If the rule's groups
have the broker's own DLQ, name the brokers instead, with --bootstrap-server or -c.

` + sharedHelp,
		Example: `  ackproxy rules add '{name: go-slowly, match: {group: labels, type: fetch}, do: {rate_per_member: 3}}'
  ackproxy rules add --configmap shop/ackproxy-rules '{name: retry, match: {group: billing, type: reject}, do: {change: release, delay: 1s}}'`,
		Args: cobra.MinimumNArgs(1),
	}

	o := addFlags(cmd)
	o.addForceFlag(cmd)
	o.addAllowLossFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var entries []*ruleedit.Entry
		var names []string
		for i, text := range args {
			e, err := ruleedit.ParseEntry(text)
			if err != nil {
				return cli.UsageErrorf("rule %d: %s", i+1, term.Visible(err.Error()))
			}
			if strings.HasPrefix(e.Name, ruleedit.PausePrefix) {
				return cli.UsageErrorf(
					"rule %d: names that begin with %s are reserved for ackproxy pause (write another)",
					i+1, ruleedit.PausePrefix)
			}
			if slices.Contains(names, e.Name) {
				return cli.UsageErrorf("rule %d: an earlier one has the name %s (write another)",
					i+1, term.Visible(e.Name))
			}

			entries = append(entries, e)
			names = append(names, e.Name)
		}

		plan := func(d *ruleedit.Document) (change, error) { return planAdd(d, entries) }
		return o.runEdit(cmd, request{
			plan:        plan,
			undoCommand: commandForSameTarget(cmd, []string{"rules", "remove"}, names),
		})
	}
	return cmd
}

func planAdd(d *ruleedit.Document, entries []*ruleedit.Entry) (change, error) {
	for _, e := range entries {
		if old := d.Rule(e.Name); old != nil && !old.DryRun && !d.Has(e) {
			return change{}, fmt.Errorf(
				"it has another rule with the name %s (write another name, or first use ackproxy rules remove)", e.Name)
		}
	}
	return change{add: entries}, nil
}

func newRemoveCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME...",
		Short: "Remove rules from the file",
		Long:  "Remove the rules with these names from the rules file.\n\n" + sharedHelp,
		Example: `  ackproxy rules remove go-slowly
  ackproxy rules remove --rules /etc/ackproxy/rules.yaml --dry-run retry`,
		Args: cobra.MinimumNArgs(1),
	}

	o := addFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		return o.runEdit(cmd, request{plan: func(d *ruleedit.Document) (change, error) { return planRemove(d, names) }})
	}
	return cmd
}

func planRemove(d *ruleedit.Document, names []string) (c change, err error) {
	var known []string
	for _, r := range d.Rules {
		known = append(known, r.Name)
	}

	for _, name := range names {
		r := d.Rule(name)
		if r == nil {
			return c, fmt.Errorf("it has no rule %s%s", name, nearestNameHint(name, known))
		}
		c.remove = append(c.remove, r)
	}
	return c, nil
}
