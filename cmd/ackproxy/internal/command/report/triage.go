package report

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// detailedGroups is for how many groups the details are printed without --all.
const detailedGroups = 3

// printTriageTable prints a row for each group that is in trouble or lets records wait, and a line for the others. Only
// rows that have ended or are steady are left out.
func (p *printer) printTriageTable(d *document) {
	t := table{head: []string{"group", "state", "since", "affected records", "accepted trend", "failed trend",
		"findings"}}
	t.nameColumns = len(t.head)
	var omitted, healthy []string
	open := map[string][]string{} // by the questions that are not checked
	topicsByGroup := map[string][]findings.Topic{}
	for _, topic := range d.Topics {
		topicsByGroup[topic.Group] = append(topicsByGroup[topic.Group], topic)
	}

	for _, g := range d.Groups {
		name := term.Visible(g.Group)
		switch {
		case g.LongWait != nil && !g.InTrouble():
			t.rows = append(t.rows, p.triageRow(&g, d.Findings))
		case g.State == triage.OK:
			healthy = append(healthy, name)
		case !g.InTrouble():
			questions := describeOpenChecks(g.Checks, topicsByGroup[g.Group])
			open[questions] = append(open[questions], name)
		case p.all || g.State == triage.Ongoing || g.State == triage.Unknown || len(t.rows) < maxTableRows:
			t.rows = append(t.rows, p.triageRow(&g, d.Findings))
		default:
			omitted = append(omitted, name)
		}
	}

	if len(t.rows) > 0 || len(d.Groups) > 1 {
		fmt.Fprintln(p.w)
	}
	if len(t.rows) > 0 {
		p.printTable(t)
	}
	if len(d.Groups) < 2 {
		return
	}

	p.printGroupNamesLine(term.Plain, "More groups with ended or steady findings", omitted)
	for _, questions := range slices.Sorted(maps.Keys(open)) {
		p.printGroupNamesLine(term.Yellow, "No findings ("+questions+")", open[questions])
	}
	p.printGroupNamesLine(term.Green, "All checks OK", healthy)
}

// describeOpenChecks names the checks that are not OK, as in "Inconclusive: Processing. Not checked: Backlog".
func describeOpenChecks(checks map[findings.Question]findings.CheckResult, topics []findings.Topic) string {
	byLabel := map[string][]string{}
	for _, q := range findings.Questions {
		if checks[q] == findings.OK {
			continue
		}
		label := findings.LabelNotChecked
		if findings.CheckLabel(q, topics, nil) != label { // also if only a gap in the log leaves the check open
			label = findings.LabelInconclusive
		}
		byLabel[label] = append(byLabel[label], q.Label())
	}

	var parts []string
	for _, label := range slices.Sorted(maps.Keys(byLabel)) {
		parts = append(parts, label+": "+strings.Join(byLabel[label], ", "))
	}
	return strings.Join(parts, ". ")
}

// printGroupNamesLine prints as many names as fit in a line.
func (p *printer) printGroupNamesLine(style term.Style, title string, names []string) {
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
	p.printWrapped(style, "", "", line+".")
}

func (p *printer) triageRow(g *triage.Group, all []finding) []string {
	state := underscoresToSpaces(g.State)
	since := emptyCell
	records := emptyCell

	if g.State == triage.Ended {
		state += " " + p.formatTime(g.Until)
	}
	if !g.Since.IsZero() {
		since = p.formatTime(g.Since)
	}
	if g.Records > 0 {
		records = english.GroupDigits(g.Records)
	}

	accepted := g.Timeline.Accepted[:]
	failed := g.Timeline.Failed[:]
	top := max(slices.Max(accepted), slices.Max(failed))
	return []string{term.Visible(g.Group), state, since, records, p.sparkline(accepted, top), p.sparkline(failed, top),
		p.causesText(g, all)}
}

// causesText begins with the trouble itself, and not with the limit that holds it back.
func (p *printer) causesText(g *triage.Group, all []finding) string {
	named := func(i int) string {
		text := underscoresToSpaces(all[i].Kind)
		if subject := p.describeSubject(&all[i].Finding); subject != "" {
			text += " (" + subject + ")"
		}
		return text
	}
	var parts []string
	if u := g.Underlying; u != nil && u.Ongoing {
		parts = append(parts, named(u.Finding))
	} else if u != nil {
		parts = append(parts, "earlier "+named(u.Finding))
	}

	if g.InTrouble() {
		parts = append(parts, named(g.Findings[0]))
	}

	for _, kind := range g.Also {
		if g.Underlying == nil || kind != g.Underlying.Kind {
			parts = append(parts, underscoresToSpaces(kind))
		}
	}

	for _, kind := range g.AlsoSteady {
		parts = append(parts, underscoresToSpaces(kind)+" (at a steady rate)")
	}

	if w := g.LongWait; w != nil {
		parts = append(parts, describeLongWait(w))
	}
	return strings.Join(parts, ", ")
}

// causeWords has the causes whose names say too little.
var causeWords = map[ledger.Cause]string{
	findings.CauseDeadLetterTopic: "dead letters not written",
	findings.CauseStateTopic:      "share state topic",
	findings.CauseAcksFail:        "acknowledgements fail",
	findings.CauseBreakerOpen:     "DLQ circuit breaker open",
	ledger.CauseEndNotLogged:      "no outcome logged",
	ledger.CauseReplayed:          "already settled",
	event.ReasonEasing:            "slow start",
}

// describeSubject returns what tells a finding from others of its kind, for a cell.
func (p *printer) describeSubject(f *findings.Finding) string {
	client := func(id, proxy string) string {
		switch {
		case id == "":
			return "proxy " + term.Visible(proxy)
		case p.hasLoneProxy:
			return "client " + term.Visible(id)
		}
		return "client " + term.Visible(id) + " on " + term.Visible(proxy)
	}

	var text string
	switch cause := triage.LargestCause(f); {
	case f.Error != "":
		text = term.Visible(f.Error)
	case cause == findings.CauseHotPartition:
		text = fmt.Sprint("hot partition ", *f.Partition)
	case cause != "":
		text = strings.TrimSpace(cmp.Or(causeWords[cause], underscoresToSpaces(cause)) + " " +
			term.Visible(f.LimitedBy))
	case f.Kind == findings.Blocked, f.Kind == findings.Poison:
		text = "record " + term.Visible(f.Example.String())
	case f.Proxy != "":
		text = client(f.ClientID, f.Proxy)
	case f.Partition != nil:
		text = fmt.Sprint("partition ", term.Visible(f.Topic), "/", *f.Partition)
	case f.Topic != "":
		text = "topic " + term.Visible(f.Topic)
	}

	switch {
	case f.Or == "":
		return text
	case f.Kind == findings.Outlier:
		return text + " or partition " + term.Visible(f.Or)
	}
	return text + " or " + client(f.OrClient.ID, f.OrClient.Proxy)
}

var trendWords = map[findings.Trend]string{
	findings.Falls:    "falling",
	findings.Stays:    "not falling",
	findings.Grows:    "growing",
	findings.NotKnown: "trend not known",
}

func describeLongWait(w *triage.LongWait) string {
	lag := "lag not known"
	if w.Lag != nil {
		lag = "lag " + english.GroupDigits(*w.Lag) + ", " + trendWords[w.LagTrend]
	}
	return "a record has waited " + formatMillis(float64(w.OldestWaitingMs)) + ", " + lag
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

// printGroupDetails prints the check results, findings and tables of the worst groups.
func (p *printer) printGroupDetails(d *document) {
	shown := d.Groups
	if !p.all && len(shown) > detailedGroups {
		shown = slices.DeleteFunc(slices.Clone(shown[:detailedGroups]), func(g triage.Group) bool {
			return g.State == triage.OK
		})
	}

	for _, g := range shown {
		topics := slices.DeleteFunc(slices.Clone(d.Topics), func(t findings.Topic) bool { return t.Group != g.Group })
		var own []finding
		for _, i := range g.Findings {
			own = append(own, d.Findings[i])
		}
		p.printCheckResults(d.Report, topics)
		p.printFindings(own)
		p.printTimeline(&g)
	}

	p.printFindingsWithoutGroup(d)
	if len(shown) < len(d.Groups) {
		fmt.Fprintf(p.w, "\n--group NAME --full shows the details and the timeline of one group. "+
			"--all shows all %d groups.\n",
			len(d.Groups))
	} else if len(d.Pods) > 0 {
		p.printTables(d.Report)
	}
}

// printFindingsWithoutGroup follows the groups' timelines, so its findings need no heading to set them apart.
func (p *printer) printFindingsWithoutGroup(d *document) {
	p.printFirstFindingsOfEachKind(findingsWithoutGroup(d))
}
