//go:build !nochaos

package chaos

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/chaos/consumertest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// printReport prints the result of a scenario. If a check failed, it also prints the story of a record that shows why.
func (c *testCommand) printReport(r *scenarioReport, heading bool) error {
	w := c.cmd.OutOrStdout()
	if heading {
		fmt.Fprintf(w, "=== %s\n", term.Visible(r.Name))
		defer fmt.Fprintln(w)
	}
	if r.Error != "" {
		fmt.Fprintf(w, "The test could not run: %s\n", term.Visible(r.Error))
		return nil
	}

	printChecks(w, r)
	if !r.Effects && r.Deliveries > 0 && c.EvidenceTopic+c.EvidenceCommand == "" {
		fmt.Fprintln(w,
			"\nThe consumer prints no record keys, so only its acknowledgements were checked (see ackproxy chaos test -h).")
		fmt.Fprintln(w, "Log lines on standard error count only if they match --evidence-pattern.")
	}
	if r.OK {
		return nil
	}
	if err := printFailedRecordStory(w, &r.Result); err != nil {
		return err
	}

	outputMayExplain := r.Ended != "" || r.Rejects+r.Releases > 0
	if outputMayExplain && r.OutputBeforeStop != "" && !c.verbose {
		fmt.Fprintln(w, "\nThe last output of the consumer:")
		lines := slices.Collect(strings.Lines(r.OutputBeforeStop))
		for _, line := range lines[max(0, len(lines)-40):] {
			fmt.Fprintf(w, "| %s\n", term.Visible(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")))
		}
	}

	fmt.Fprintf(w, "\nTo repeat this test:\n  %s\n", r.Repeat)
	if c.Upstream != nil {
		fmt.Fprintf(w, "Delete the topic %s first.\n", r.scenario.Traffic.Topic)
	}
	return nil
}

func printChecks(w io.Writer, r *scenarioReport) {
	var faults []string
	for _, f := range r.Faults {
		faults = append(faults, fmt.Sprintf("%s %d", term.Visible(f.Rule), f.Struck))
	}

	fmt.Fprintf(w, "%s, %s. Faults: %s.\n", english.Count(r.Records, "record"),
		english.Count(r.Deliveries, "delivery"), strings.Join(faults, ", "))
	fmt.Fprintf(w, "%s, %s, %s.", english.Count(r.Accepts, "accept"), english.Count(r.Releases, "release"),
		english.Count(r.Rejects, "reject"))
	if r.Effects {
		fmt.Fprintf(w, " Evidence of work: %s.", r.Evidence)
	}
	if r.Sample != "" {
		fmt.Fprintf(w, "\nLines like this one count as finished work: %s", term.Visible(r.Sample))
	}

	fmt.Fprint(w, "\n\n")
	for _, c := range r.Checks {
		if c.Status != consumertest.Failed {
			printCheck(w, c)
		}
	}

	if r.hasUncheckedDuplicates() {
		fmt.Fprintf(w, "note    %d processed again. This run allows that: --no-duplicates makes it a failure\n",
			*r.Duplicates)
	}

	for _, c := range r.Checks {
		if c.Status == consumertest.Failed {
			fmt.Fprintf(w, "\n%s\n", term.Visible(c.Cause))
			printCheck(w, c)
		}
	}
}

func printCheck(w io.Writer, c consumertest.Check) {
	fmt.Fprintf(w, "%s  %s: %s\n", coloredStatus(w, c.Status), c.What, term.Visible(c.Found))
	for _, detail := range c.Details {
		fmt.Fprintf(w, "        %s\n", term.Visible(detail))
	}
}

// hasUncheckedDuplicates reports whether there were duplicates that no check is about.
func (r *scenarioReport) hasUncheckedDuplicates() bool {
	return r.Duplicates != nil && *r.Duplicates > 0 && r.scenario.Expect.Duplicates < 0
}

func coloredStatus(w io.Writer, s consumertest.Status) string {
	switch look := term.DetectTheme(term.IsTerminal(w), os.Getenv); s {
	case consumertest.Passed:
		return look.Paint(term.Green, "ok    ")
	case consumertest.Failed:
		return look.Paint(term.Red, "FAILED")
	}
	return string(s)
}

// printSummary prints the JSON, or a line for each of several scenarios.
func (c *testCommand) printSummary(reports []*scenarioReport, ok bool) error {
	w := c.cmd.OutOrStdout()
	switch {
	case c.format == cli.FormatJSON && len(reports) == 1:
		return cli.WriteJSON(w, reports[0])
	case c.format == cli.FormatJSON:
		return cli.WriteJSON(w, map[string]any{"ok": ok, "scenarios": reports})
	case len(reports) == 1:
		return nil
	}

	fmt.Fprintln(w, "=== summary")
	for _, r := range reports {
		status, reason := r.overallStatus()
		fmt.Fprintln(w,
			strings.TrimSpace(fmt.Sprintf("%-20s %5.1f s  %s  %s",
				term.Visible(r.Name), r.Seconds, coloredStatus(w, status), term.Visible(reason))))
	}
	return nil
}

// overallStatus returns the status of the whole scenario, and the check that has decided it.
func (r *scenarioReport) overallStatus() (overall consumertest.Status, explanation string) {
	if r.Error != "" {
		return consumertest.NotChecked, r.Error
	}

	for _, status := range []consumertest.Status{consumertest.Failed, consumertest.NotChecked} {
		if i := slices.IndexFunc(r.Checks, func(c consumertest.Check) bool { return c.Status == status }); i >= 0 {
			if !r.OK {
				status = consumertest.Failed
			}
			return status, cmp.Or(r.Checks[i].Cause, r.Checks[i].What+": "+r.Checks[i].Found)
		}
	}

	// Without evidence, the check for losses would not have passed.
	return consumertest.Passed, fmt.Sprintf("%s: none lost, %d processed again",
		english.Count(r.Records, "record"), *r.Duplicates)
}

// printFailedRecordStory prints the story of the first record that a failed check names.
func printFailedRecordStory(w io.Writer, r *consumertest.Result) error {
	for _, c := range r.Checks {
		if c.Place == nil {
			continue
		}

		record := source.Record{Topic: c.Place.Topic, Partition: c.Place.Partition, Offset: c.Place.Offset}
		found, err := render.Find(source.NewReader(bytes.NewReader(r.Audit), nil), record)
		if err != nil {
			return cli.Failed(err)
		}

		stories, err := found.Stories("")
		if err != nil { // the record was never delivered
			return nil
		}

		fmt.Fprintf(w, "\nThe history of %s shows what the broker was told, and not whether the work was done:\n",
			term.Visible(c.Place.String()))
		return render.PrintStories(w, stories, false)
	}

	return nil
}
