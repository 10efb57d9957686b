package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// result is the output of -o json. Its lists are never nil.
type result struct {
	File     string   `json:"file"`
	DryRun   bool     `json:"dry_run"`
	Added    []string `json:"added"`
	Replaced []string `json:"replaced"`
	Removed  []string `json:"removed"`
	Diff     []string `json:"diff"`
	SHA256   string   `json:"sha256"`

	InForce       bool          `json:"in_force"` // some proxy was queried, and none that was lags
	Drained       *bool         `json:"drained,omitempty"`
	Proxies       []proxyResult `json:"proxies"`
	StillPausedBy []string      `json:"still_paused_by,omitempty"`
	Warnings      []string      `json:"warnings"`
}

// The states of a proxyResult.
const (
	stateActive     = "in_force"
	stateLagging    = "lags"
	stateNotChecked = "not_checked"
)

type proxyResult struct {
	Name   string            `json:"name"`
	State  string            `json:"state"`
	Reason string            `json:"reason,omitempty"`
	Held   *proxystatus.Held `json:"held,omitempty"` // with --wait
}

// output prints each step as it happens, or all as JSON at the end. Warnings always go to standard error at once.
type output struct {
	result
	cmd  *cobra.Command
	json bool
}

func newOutput(cmd *cobra.Command, o *options) *output {
	empty := result{
		DryRun:   o.dryRun,
		Added:    []string{},
		Replaced: []string{},
		Removed:  []string{},
		Diff:     []string{},
		Proxies:  []proxyResult{},
		Warnings: []string{},
	}
	return &output{result: empty, cmd: cmd, json: o.format == cli.FormatJSON}
}

func (o *output) printUnlessJSON(format string, args ...any) {
	if !o.json {
		fmt.Fprintln(o.cmd.OutOrStdout(), suggest.InText(fmt.Sprintf(format, args...)))
	}
}

func (o *output) warnOnce(format string, args ...any) {
	text := suggest.InText(fmt.Sprintf(format, args...))
	if !slices.Contains(o.Warnings, text) {
		o.Warnings = append(o.Warnings, text)
		o.cmd.PrintErrln("warning: " + term.Visible(text))
	}
}

func (o *output) printResultIfJSON() error {
	if !o.json {
		return nil
	}
	return cli.WriteJSON(o.cmd.OutOrStdout(), o.result)
}

func (o *output) printChange() {
	file := term.Visible(o.File)
	switch {
	case len(o.Diff) == 0:
		o.printUnlessJSON("%s needs no change.", file)
	case o.DryRun:
		o.printUnlessJSON("This is a dry run. %s would change like this:", file)
	default:
		o.printUnlessJSON("Changed %s:", file)
	}

	for _, line := range o.Diff {
		o.printUnlessJSON("%s", term.Visible(strings.ReplaceAll(line, "\t", "  ")))
	}
}

// joinFirstNames names the first of some proxies or rules.
func joinFirstNames(names []string) string { return term.JoinFirst(names, 5) }

// nearestNameHint continues a sentence about a name that is not among the known ones.
func nearestNameHint(name string, known []string) string {
	if len(known) == 0 {
		return ""
	}
	best, _ := settings.Closest(name, known)
	return "; the nearest name is " + term.Visible(best)
}
