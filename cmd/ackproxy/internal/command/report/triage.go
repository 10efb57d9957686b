package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
)

// detailedGroups is for how many groups the details are printed without --all.
const detailedGroups = 3

// triage prints a row for each group in trouble, and a line for the others. Only rows that have ended or are steady are left out.
func (p *printer) triage(d *document) {
	t := table{head: []string{"group", "state", "since", "records", "accepted", "failed", "findings"}}
	t.names = len(t.head)
	var omitted, healthy []string
	open := map[string][]string{} // by the questions that are not checked
	for _, g := range d.Groups {
		name := term.Visible(g.Group)
		switch {
		case g.State == triage.OK:
			healthy = append(healthy, name)
		case !g.InTrouble():
			questions := openQuestions(g.Checks)
			open[questions] = append(open[questions], name)
		case p.all || g.State == triage.Ongoing || g.State == triage.Unknown || len(t.rows) < shownRows:
			t.rows = append(t.rows, p.triageRow(&g))
		default:
			omitted = append(omitted, name)
		}
	}
	if len(t.rows) > 0 || len(d.Groups) > 1 {
		fmt.Fprintln(p.w)
	}
	if len(t.rows) > 0 {
		p.print(t)
	}
	if len(d.Groups) < 2 {
		return
	}
	p.groupLine(term.Plain, "With more findings, ended or steady", omitted)
	for _, questions := range slices.Sorted(maps.Keys(open)) {
		p.groupLine(term.Yellow, "No finding, but not checked ("+questions+")", open[questions])
	}
	p.groupLine(term.Green, "All ok", healthy)
}

func openQuestions(checks map[findings.Question]findings.Answer) string {
	var open []string
	for _, q := range findings.Questions {
		if checks[q] != findings.OK {
			open = append(open, words(q))
		}
	}
	return strings.Join(open, ", ")
}

// groupLine prints as many names as fit in a line.
func (p *printer) groupLine(style term.Style, title string, names []string) {
	if len(names) == 0 {
		return
	}
	line := title + ": " + names[0]
	for i, name := range names[1:] {
		more := fmt.Sprintf(" and %d more", len(names)-1-i)
		if !p.all && len(line+", "+name+more) >= p.width {
			line += more
			break
		}
		line += ", " + name
	}
	p.paragraph(style, "", "", line+".")
}

func (p *printer) triageRow(g *triage.Group) []string {
	state, since, records := words(g.State), none, none
	if g.State == triage.Ended {
		state += " " + p.moment(g.Until)
	}
	if !g.Since.IsZero() {
		since = p.moment(g.Since)
	}
	if g.Records > 0 {
		records = findings.Number(g.Records)
	}
	cause := words(g.Kind)
	if g.Cause != "" {
		cause += ": " + term.Visible(g.Cause)
	}
	for _, kind := range g.Also {
		cause += "; " + words(kind)
	}
	for _, kind := range g.AlsoSteady {
		cause += "; steady: " + words(kind)
	}
	accepted, failed := g.Timeline.Accepted[:], g.Timeline.Failed[:]
	top := max(slices.Max(accepted), slices.Max(failed))
	return []string{term.Visible(g.Group), state, since, records, p.sparkline(accepted, top), p.sparkline(failed, top), cause}
}

// sparkline draws values up to top. Only zero is blank.
func (p *printer) sparkline(values []int64, top int64) string {
	var line strings.Builder
	for _, n := range values {
		if n > 0 {
			line.WriteString(p.look.Levels[(n*int64(len(p.look.Levels))-1)/top])
		} else {
			line.WriteByte(' ')
		}
	}
	return line.String()
}

// details prints the answers, findings and tables of the worst groups.
func (p *printer) details(d *document) {
	shown := d.Groups
	if !p.all && len(shown) > detailedGroups {
		shown = slices.DeleteFunc(slices.Clone(shown[:detailedGroups]), func(g triage.Group) bool { return g.State == triage.OK })
	}
	for _, g := range shown {
		topics := slices.DeleteFunc(slices.Clone(d.Topics), func(t findings.Topic) bool { return t.Group != g.Group })
		var own []finding
		for _, i := range g.Findings {
			own = append(own, d.Findings[i])
		}
		p.answers(topics)
		p.findings(own)
		p.series(&g)
	}
	for _, g := range d.Groups[len(shown):] {
		p.series(&g)
	}
	p.findings(slices.DeleteFunc(slices.Clone(d.Findings), func(f finding) bool { // gaps that belong to no row
		return slices.ContainsFunc(d.Groups, func(g triage.Group) bool { return g.Group == f.Group })
	}))
	if len(shown) < len(d.Groups) {
		fmt.Fprintf(p.w, "\n--group NAME prints the details and the timeline of a group, and --all those of all %d.\n", len(d.Groups))
	} else if len(d.Pods) > 0 {
		p.tables(d.Report)
	}
}
