package report

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

const (
	// textWidth is the width of sentences, unless the terminal is narrower.
	textWidth = 110
	// maxFindingsPerKind is how many findings of a kind are printed for a group without --all. Others that go on get
	// one sentence.
	maxFindingsPerKind = 3
	// maxTopicsWithChecks is for how many topics the check results are printed without --all.
	maxTopicsWithChecks = 10
	// maxLimitsShown is how many limits come before the headline without --all.
	maxLimitsShown = 5
	indent         = "  "

	rulesFileHint = "Run pause, resume and rules on the proxy's host, or give them --configmap NAMESPACE/NAME or --rules FILE."
)

// printer writes a report for a person.
type printer struct {
	w     io.Writer
	look  term.Theme
	width int
	all   bool
	now   time.Time
	// knowsRulesFile says that the commands find the rules file by themselves, because the report is of the proxy on
	// this machine.
	knowsRulesFile bool
	oneScreen      bool // see screen.go
	hasLoneProxy   bool // there is only one proxy, so labels need not name it
}

func (o *options) newPrinter(cmd *cobra.Command, w io.Writer, r *findings.Report) *printer {
	p := &printer{
		w:     w,
		look:  term.DetectTheme(term.IsTerminal(cmd.OutOrStdout()), os.Getenv),
		width: textWidth,
		all:   o.all,
		now:   r.To,
	}

	p.knowsRulesFile = o.readsFromAdminPort(cmd) &&
		(o.in.Admin == "" || (o.in.Running != nil && o.in.Running.OnThisMachine))
	p.knowsRulesFile = p.knowsRulesFile || suggest.ViaKubectl() || cli.GivenFlags(cmd, "rules", "configmap") != nil
	p.oneScreen = term.IsTerminal(cmd.OutOrStdout()) && !o.full && !o.all && o.records == ""

	p.hasLoneProxy = r.LoneProxy && len(r.Proxies) == 1
	if p.oneScreen {
		p.width = screenColumns - 1
	}
	if columns := term.Columns(cmd.OutOrStdout()); columns > 0 {
		p.width = min(max(columns-1, 40), p.width)
	}
	return p
}

func hasEnded(l findings.FetchLimit) bool { return l.State == limitlog.Ended }

// printFetchLimits prints how the proxies have paused or limited deliveries. All else must be read with those in mind
// that last.
func (p *printer) printFetchLimits(all []findings.FetchLimit) {
	shown := all
	if !p.all {
		shown = all[:min(len(all), maxLimitsShown)]
	}

	for _, l := range shown {
		style := term.Plain
		if l.State == limitlog.Active && !l.DryRun {
			style = term.Bold + ";" + term.Yellow
		}
		p.printWrapped(style, "", "", l.Text)
	}

	if more := len(all) - len(shown); more > 0 {
		fmt.Fprintf(p.w, "--all shows %s.\n",
			english.GroupDigits(int64(more))+english.OneOrMany(more, " more pause or limit", " more pauses and limits"))
	}
}

func (p *printer) printInjectedFaults(faults []findings.Injection) {
	for i, fault := range faults {
		if p.oneScreen && i == maxRemarksPerKind {
			p.printWrapped(term.Alarm, "", "",
				"Faults were injected by "+english.GroupedCount(int64(len(faults)-i), "more chaos rule")+".")
			return
		}
		p.printWrapped(term.Alarm, "", "", fault.Text)
	}
}

// printLogScope prints what was read of a running proxy. A command at its end stays on one line, so that it can be
// copied.
func (p *printer) printLogScope(scope cli.Scope) {
	if scope.Sentence == "" {
		return
	}
	if !p.oneScreen {
		fmt.Fprintln(p.w, scope)
		return
	}

	p.printWrapped(term.Plain, "", "", scope.Sentence)
	if scope.Command != "" {
		fmt.Fprintln(p.w, indent+scope.Command)
	}
}

// printHeadlineAndLag prints the headline and the load. emptyHeadline is the headline for a document without records.
func (p *printer) printHeadlineAndLag(d *document, emptyHeadline string) {
	headline, style := p.headlineAndStyle(d)
	if len(d.Topics) == 0 {
		headline = emptyHeadline
		if len(d.Notes) > 0 {
			headline = "No group has a delivery in this report. See the notes."
		}
		style = term.Bold
	}
	p.printWrapped(style, "", "", headline)
	p.printLagAndDeadLetters(d)
}

func (p *printer) printFullReport(d *document, emptyHeadline string) {
	p.printHeadlineAndLag(d, emptyHeadline)
	p.printTriageTable(d)
	if !p.all && countTroubledGroups(d.Groups) > 1 {
		p.printGroupSummaries(d)
		return
	}
	p.printEndedLimits(d)
	p.printGroupDetails(d)
	p.printNotes(d.Notes)
}

func (p *printer) printEndedLimits(d *document) {
	if ended := slices.DeleteFunc(slices.Clone(d.Limits), func(l findings.FetchLimit) bool {
		return !hasEnded(l)
	}); len(ended) > 0 {
		fmt.Fprintln(p.w)
		p.printFetchLimits(ended)
	}
}

func (p *printer) printNotes(all []string) {
	if len(all) > 0 {
		fmt.Fprintln(p.w)
	}
	for _, note := range all {
		p.printWrapped(term.Plain, "Note: ", "      ", note)
	}
}

// printRuleEditCommand prints a command of a finding that edits the rules, after what it still needs.
func (p *printer) printRuleEditCommand(label, command string, f *finding) {
	if command == "" {
		return
	}
	if !p.knowsRulesFile {
		p.printWrapped(term.Plain, indent, indent, rulesFileHint)
	}
	if needs := remedy.MissingPrerequisite(&f.Finding); needs != "" {
		p.printWrapped(term.Alarm, indent, indent, needs)
	}
	p.printCommand(label, command)
}

// deliveringProxies returns the proxies of the report's deliveries. Without any, it returns all whose logs were read.
func deliveringProxies(d *document) (names []string) {
	for i := range d.Pods {
		names = append(names, d.Pods[i].Proxy)
	}
	if names == nil {
		return d.Proxies
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (p *printer) headlineAndStyle(d *document) (string, term.Style) {
	var delivered int64
	for i := range d.Topics {
		delivered += d.Topics[i].Delivered
	}

	proxies := deliveringProxies(d)
	through := english.GroupedCount(int64(len(proxies)), "proxy")
	if len(proxies) == 1 {
		through = english.Named("proxy", proxies[0])
	}

	scope := fmt.Sprintf("%s (%s), %s",
		english.GroupedCount(delivered, "delivery"), through, formatPeriod(d.From, d.To))
	if d.Lines == 0 {
		scope = "the brokers' data alone"
	}

	open := describeOpenChecks(d.Checks, d.Topics)
	switch {
	case len(d.Findings) > 0:
		return english.GroupedCount(int64(len(d.Findings)), "finding") + " in " + scope + ".", term.Bold
	case open != "":
		return "No findings in " + scope + ". " + open + ".", term.Bold
	}
	return "All three checks are OK for " + scope + ".", term.Green
}

// underscoresToSpaces returns a name of the JSON output for a person.
func underscoresToSpaces[Name ~string](name Name) string {
	return strings.ReplaceAll(string(name), "_", " ")
}

var checkResultStyles = map[findings.CheckResult]term.Style{
	findings.OK:         term.Green,
	findings.Found:      term.Alarm,
	findings.NotChecked: term.Yellow,
}

// printCheckResults prints the three check results of each topic, the worst topics first.
func (p *printer) printCheckResults(r *findings.Report, topics []findings.Topic) {
	badness := func(t findings.Topic) (n int) {
		for _, result := range t.Checks {
			n += map[findings.CheckResult]int{
				findings.NotChecked: 1,
				findings.Found:      len(findings.Questions) + 1,
			}[result]
		}
		return n
	}

	shown := slices.Clone(topics)
	slices.SortStableFunc(shown, func(a, b findings.Topic) int { return badness(b) - badness(a) })
	if !p.all {
		shown = shown[:min(len(shown), maxTopicsWithChecks)]
	}

	for _, t := range shown {
		title := english.Named("Group", t.Group)
		if t.Topic != "" {
			title += ", " + english.Named("topic", t.Topic)
		}
		if t.Deleted {
			title += " (deleted)"
		}

		fmt.Fprintln(p.w)
		p.printWrapped(term.Bold, "", "", title)
		ongoing := r.OngoingKinds(t.Group, t.Topic)
		labels := map[findings.Question]string{}
		width := len(findings.LabelNotChecked)
		for _, q := range findings.Questions {
			labels[q] = findings.CheckLabel(q, []findings.Topic{t}, ongoing[q])
			width = max(width, len(labels[q]))
		}

		for _, q := range findings.Questions {
			result := fmt.Sprintf("%-*s  ", width, labels[q])
			question := fmt.Sprintf("%s%-12s", indent, q.Label())
			reason := cmp.Or(t.ReasonsWithoutNotes[q], t.Reasons[q]) // the notes follow
			p.printWrapped(term.Plain, question+p.look.Paint(checkResultStyles[t.Checks[q]], result),
				strings.Repeat(" ", len(question+result)), reason)
		}
	}

	if more := len(topics) - len(shown); more > 0 {
		fmt.Fprintf(p.w, "\nThe checks of %s are no worse. --all shows them.\n",
			english.GroupedCount(int64(more), "more topic"))
	}
}

// formatPeriod returns a period, with the date only once if it is the same.
func formatPeriod(from, to time.Time) string {
	from, to = from.Local(), to.Local()
	end := to.Format(time.DateTime + " MST")
	if from.Format(time.DateOnly) == to.Format(time.DateOnly) {
		end = to.Format(time.TimeOnly + " MST")
	}
	return from.Format(time.DateTime) + " to " + end
}

// formatTime returns a time, with its date unless that is the last day of the report.
func (p *printer) formatTime(at time.Time) string {
	if at.Local().Format(time.DateOnly) == p.now.Local().Format(time.DateOnly) {
		return at.Local().Format(time.TimeOnly)
	}
	return at.Local().Format(time.DateTime)
}

var kindStyles = map[findings.Kind]term.Style{
	findings.Blocked: term.Alarm, findings.Poison: term.Alarm, findings.Failing: term.Alarm,
	findings.Broker: term.Alarm, findings.Lost: term.Alarm, findings.LogIncomplete: term.Bold,
}

// printFindings prints the findings that may go on, and then those that have ended.
func (p *printer) printFindings(all []finding) {
	for _, ongoing := range []bool{true, false} {
		part := slices.DeleteFunc(slices.Clone(all), func(f finding) bool { return f.MayBeOngoing() != ongoing })
		if len(part) > 0 {
			fmt.Fprintln(p.w)
			p.printPeriodHeading(&part[0])
			p.printFirstFindingsOfEachKind(part)
		}
	}
}

// printPeriodHeading begins the ongoing findings, or the ended ones.
func (p *printer) printPeriodHeading(first *finding) {
	heading := "Ended findings:"
	if first.MayBeOngoing() {
		heading = "Ongoing findings:"
	}
	fmt.Fprintln(p.w, p.look.Paint(term.Bold, heading))
}

func (p *printer) printFirstFindingsOfEachKind(all []finding) {
	seen := map[findings.Kind]int{}
	omitted := map[findings.Kind]int{}
	for i := range all {
		f := &all[i]
		seen[f.Kind]++
		if p.all || seen[f.Kind] <= maxFindingsPerKind {
			p.printFinding(f)
		} else if f.Ongoing && f.Group != "" {
			p.printWrapped(term.Plain, indent+"Also: ", indent+"      ", f.Text)
		} else {
			omitted[f.Kind]++
		}
	}

	for _, kind := range findings.Kinds {
		if more := omitted[kind]; more > 0 {
			fmt.Fprintf(p.w, "\n%s %d more. --all shows them.\n", p.styledKindLabel(kind), more)
		}
	}
}

func (p *printer) styledKindLabel(kind findings.Kind) string {
	style, known := kindStyles[kind]
	if !known {
		style = term.Bold + ";" + term.Yellow
	}
	return p.look.Paint(style, kind.Label())
}

var basisLabels = map[findings.Basis]string{
	findings.Seen:     "directly observed",
	findings.Inferred: "inferred, not proven",
}

// describeGroupAndPeriod returns the group, period and basis of a finding.
func (p *printer) describeGroupAndPeriod(f *finding) string {
	var about []string
	if f.Group != "" {
		about = append(about, english.Named("group", f.Group))
	}

	since, until := p.formatTime(f.Since), p.formatTime(f.Until)
	switch {
	case f.Since.IsZero() && f.Until.IsZero():
	case f.Until.IsZero():
		about = append(about, "since "+since)
	case f.Since.IsZero():
		about = append(about, "ended "+until)
	case f.EndUnknown:
		about = append(about, "since "+since, "last reported "+until)
	case since == until:
		about = append(about, "at "+since+" (ended)")
	default:
		about = append(about, since+" to "+until+" (ended)")
	}

	about = append(about, basisLabels[f.Basis])
	if f.EffectOf != "" {
		about = append(about, "possibly an effect of "+f.EffectOf.Label())
	}
	return strings.Join(about, ", ")
}

// printFindingHeading prints the kind of a finding, and its sentence.
func (p *printer) printFindingHeading(f *finding) {
	fmt.Fprintf(p.w, "\n%s  %s\n", p.styledKindLabel(f.Kind), p.look.Paint(term.Dim, p.describeGroupAndPeriod(f)))
	p.printWrapped(term.Bold, indent, indent, f.Text)
}

func (p *printer) printFinding(f *finding) {
	p.printFindingHeading(f)
	for _, evidence := range f.Evidence {
		p.printWrapped(term.Plain, indent+"- ", indent+"  ", evidence)
	}
	advice := []string{f.Advice}
	if f.Remedy != nil { // the effect of the command gets a paragraph
		advice = []string{f.AdviceBesideRemedy, f.Remedy.Effect}
	}
	for _, paragraph := range advice {
		if paragraph != "" {
			p.printWrapped(term.Plain, indent, indent, paragraph)
		}
	}
	p.printRuleEditCommand("Fix", f.Command, f)
	p.printRuleEditCommand("To remove the rule when you no longer need it", f.End, f)
	for _, command := range append([]string{f.Next}, f.otherNext...) {
		p.printCommand("Inspect", command)
	}
	p.printReplayCommands(f.Replay, f.replayNote)
}

// printCommand prints a command on one line, so that it can be copied.
func (p *printer) printCommand(label, command string) {
	if command != "" {
		fmt.Fprintf(p.w, "%s%s: %s\n", indent, label, p.look.Paint(term.Cyan, command))
	}
}

// printWrapped prints text in lines of the printer's width. A number stays with the word after it. A second line
// of the text is a command, which stays whole so that it can be pasted.
func (p *printer) printWrapped(style term.Style, firstPrefix, laterPrefix, text string) {
	text, command, hasCommand := strings.Cut(text, "\n")
	if hasCommand {
		defer fmt.Fprintln(p.w, laterPrefix+p.look.Paint(term.Cyan, command))
	}

	prefix := firstPrefix
	line := ""
	available := p.width - len(colourCodes.ReplaceAllString(firstPrefix, ""))
	flush := func() {
		fmt.Fprintln(p.w, prefix+p.look.Paint(style, line))
		prefix = laterPrefix
		line = ""
		available = p.width - len(laterPrefix)
	}

	args := strings.Split(suggest.InSentence(text), " ")
	for i := 0; i < len(args); i++ {
		word := args[i]
		isNumber := word != "" && strings.Trim(word, "0123456789.,<") == ""
		if isNumber && i+1 < len(args) && len(args[i+1]) <= len("min.") {
			i++
			word += " " + args[i]
		}
		if line != "" && utf8.RuneCountInString(line+" "+word) > available {
			flush()
		}

		for p.oneScreen && utf8.RuneCountInString(word) > available {
			runes := []rune(word)
			line = string(runes[:available])
			word = string(runes[available:])
			flush()
		}

		if line != "" {
			line += " "
		}
		line += word
	}

	flush()
}
