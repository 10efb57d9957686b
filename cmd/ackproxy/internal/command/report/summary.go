package report

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file prints a few lines for each group, when several are in trouble.

// maxRemarksPerKind limits the notes, the gaps and the ended limits that are printed beside the summaries.
const shownBeside = 2

func countTroubled(groups []triage.Group) (n int) {
	for i := range groups {
		if groups[i].InTrouble() {
			n++
		}
	}
	return n
}

// withoutRow returns the gaps that belong to no group.
func withoutRow(d *document) []finding {
	return slices.DeleteFunc(slices.Clone(d.Findings), func(f finding) bool {
		return slices.ContainsFunc(d.Groups, func(g triage.Group) bool { return g.Group == f.Group })
	})
}

func (p *printer) summaries(d *document) {
	for i := range d.Groups {
		g := &d.Groups[i]
		hasTableRow := i < shownRows || g.State == triage.Ongoing || g.State == triage.Unknown
		if g.InTrouble() && hasTableRow {
			p.summary(g, d.Findings)
		}
	}
	var gaps, ended []string
	for _, f := range withoutRow(d) {
		gaps = append(gaps, f.Text)
	}
	for _, l := range d.Limits {
		if hasEnded(l) {
			ended = append(ended, l.Text)
		}
	}
	fmt.Fprintln(p.w)
	omitted := p.some("Gap: ", gaps) + p.some("Ended: ", ended) + p.some("Note: ", d.Notes)
	more := ""
	if omitted > 0 {
		more = ", and " + english.GroupedCount(int64(omitted), "more remark")
	}
	p.paragraph(term.Plain, "", "", fmt.Sprintf("--group NAME --full prints the checks, findings and timeline of a group. --all prints all %d%s.", len(d.Groups), more))
}

// some prints the first texts, and returns how many it has left out.
func (p *printer) some(label string, texts []string) (omitted int) {
	shown := texts[:min(len(texts), shownBeside)]
	for _, text := range shown {
		p.paragraph(term.Plain, label, fmt.Sprintf("%*s", len(label), ""), text)
	}
	return len(texts) - len(shown)
}

// summary prints the leading finding, and the first remedy that any finding of the group has.
func (p *printer) summary(g *triage.Group, all []finding) {
	lead := &all[g.Findings[0]]
	if g.Underlying != nil {
		lead = &all[g.Underlying.Finding]
	}
	p.heading(lead)
	fix := lead
	for _, i := range g.Findings {
		if fix.Command == "" && all[i].Command != "" {
			fix = &all[i]
			p.paragraph(term.Plain, indent+"Also: ", indent+"      ", fix.Text)
		}
	}
	if fix.Command != "" {
		p.paragraph(term.Plain, indent, indent, fix.Remedy.Effect)
		p.editCommand("Fix", fix.Command, fix)
	} else if lead.Advice != "" {
		p.paragraph(term.Plain, indent, indent, lead.Advice)
	}
	for _, i := range g.Findings { // a warning that must not wait for --group
		if f := &all[i]; f.Urgent != "" && (f != lead || fix.Command != "") {
			p.paragraph(term.Plain, indent, indent, f.Urgent)
			break
		}
	}
	if fix.Command != "" {
		return
	}
	for _, i := range g.Findings {
		if f := &all[i]; f.End != "" {
			p.editCommand("To lift the limit, once its cause is gone", f.End, f)
			return
		}
	}
	p.command("Next", lead.Next)
	p.printReplayCommands(lead.Replay)
}
