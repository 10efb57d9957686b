package report

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file prints a few lines for each group, when several are in trouble.

// maxRemarksPerKind limits the notes, the gaps and the ended limits that are printed beside the summaries.
const maxRemarksPerKind = 2

func countTroubledGroups(groups []triage.Group) (n int) {
	for i := range groups {
		if groups[i].InTrouble() {
			n++
		}
	}
	return n
}

// findingsWithoutGroup returns the gaps that belong to no group.
func findingsWithoutGroup(d *document) []finding {
	return slices.DeleteFunc(slices.Clone(d.Findings), func(f finding) bool {
		return slices.ContainsFunc(d.Groups, func(g triage.Group) bool { return g.Group == f.Group })
	})
}

func (p *printer) printGroupSummaries(d *document) {
	for i := range d.Groups {
		g := &d.Groups[i]
		hasTableRow := i < maxTableRows || g.State == triage.Ongoing || g.State == triage.Unknown
		if g.InTrouble() && hasTableRow {
			p.printGroupSummary(g, d.Findings)
		}
	}

	var gaps, ended []string
	for _, f := range findingsWithoutGroup(d) {
		gaps = append(gaps, f.Text)
	}

	for _, l := range d.Limits {
		if hasEnded(l) {
			ended = append(ended, l.Text)
		}
	}

	fmt.Fprintln(p.w)
	omitted := p.printFirstRemarks("Log gap: ", gaps) + p.printFirstRemarks("Ended: ", ended) +
		p.printFirstRemarks("Note: ", d.Notes)
	more := ""
	if omitted > 0 {
		more = " and " + english.GroupedCount(int64(omitted), "more note")
	}

	p.printWrapped(term.Plain, "", "",
		fmt.Sprintf("This is a summary. --group NAME --full shows the checks, findings and timeline of one group. "+
			"--all shows all %d groups%s.",
			len(d.Groups), more))
}

// printFirstRemarks prints the first texts, and returns how many it has left out.
func (p *printer) printFirstRemarks(label string, texts []string) (omitted int) {
	shown := texts[:min(len(texts), maxRemarksPerKind)]
	for _, text := range shown {
		p.printWrapped(term.Plain, label, fmt.Sprintf("%*s", len(label), ""), text)
	}
	return len(texts) - len(shown)
}

// printGroupSummary prints the leading finding, and the first remedy that any finding of the group has.
func (p *printer) printGroupSummary(g *triage.Group, all []finding) {
	lead := &all[g.Findings[0]]
	if g.Underlying != nil {
		lead = &all[g.Underlying.Finding]
	}

	p.printFindingHeading(lead)
	fix := lead
	for _, i := range g.Findings {
		if fix.Command == "" && all[i].Command != "" {
			fix = &all[i]
			p.printWrapped(term.Plain, indent+"Also: ", indent+"      ", fix.Text)
		}
	}

	if fix.Command != "" {
		p.printWrapped(term.Plain, indent, indent, fix.Remedy.Effect)
		p.printRuleEditCommand("Fix", fix.Command, fix)
	} else if lead.Advice != "" {
		p.printWrapped(term.Plain, indent, indent, lead.Advice)
	}

	for _, i := range g.Findings { // a warning that must not wait for --group
		if f := &all[i]; f.Urgent != "" && (f != lead || fix.Command != "") {
			p.printWrapped(term.Plain, indent, indent, urgentWarning(f))
			break
		}
	}

	if fix.Command != "" {
		return
	}

	for _, i := range g.Findings {
		if f := &all[i]; f.End != "" {
			p.printRuleEditCommand("To remove the rule when you no longer need it", f.End, f)
			return
		}
	}

	p.printCommand("Inspect", lead.Next)
	p.printReplayCommands(lead.Replay, lead.replayNote)
}

// urgentWarning can stand apart from its finding. The advice to restart a member needs the sentence that names it.
func urgentWarning(f *finding) string {
	if _, namesMember := f.Causes[event.ReasonNotRejoined]; namesMember {
		return f.Text + " " + f.Urgent
	}
	return f.Urgent
}
