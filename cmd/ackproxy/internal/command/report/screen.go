package report

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file fits a report on one screen. It drops the evidence of the less urgent findings first, then the checks,
// the notes, the last evidence, and the least urgent findings. The verdict and the reasons to doubt it always stay.

const (
	screenRows    = 38 // leaves two of 40 rows for the command and the next prompt
	screenColumns = 120
	// gapRows is the room for gaps on a crowded screen. Further gaps are merged into one sentence.
	gapRows = 8
)

// layout selects what a screen shows.
type layout struct {
	checks          bool
	detailed        int  // how many of the most urgent findings have evidence; the gaps count as the last one
	crowded         bool // merge gaps, and leave out headings, advice that is not urgent and the differing reasons of checks
	findings, notes int
}

// screen is the content of a report for a terminal.
type screen struct {
	*document
	empty    string   // the headline if there are no records
	warnings string   // already formatted
	caveats  []string // about what was not read or asked

	ranked  []*finding // most urgent first, without gaps
	gaps    []*finding
	remarks []string // notes, and limits that no finding states
	// firstEnded is the index in remarks of the first limit that has ended. The headline counts these limits as
	// findings.
	firstEnded int
}

func (p *printer) printFittedScreen(s *screen) {
	s.rankFindingsAndRemarks()
	l := layout{
		checks:   true,
		findings: min(len(s.ranked), screenRows),
		notes:    min(len(s.remarks), screenRows),
	}
	l.detailed = l.findings + 1

	for {
		text := p.captureOutput(func(p *printer) { p.printScreenWithLayout(s, l) })
		if p.countTerminalRows(text) <= screenRows || !l.dropLeastImportantPart() {
			fmt.Fprint(p.w, text)
			return
		}
	}
}

// dropLeastImportantPart drops the least important part, and reports whether there was one.
func (l *layout) dropLeastImportantPart() (wasDropped bool) {
	switch {
	case l.notes > maxRemarksPerKind:
		l.notes--
	case l.detailed > 1:
		l.detailed--
	case l.checks: // their room goes back to the evidence
		l.checks = false
		l.detailed = l.findings + 1
	case l.notes > 0:
		l.notes--
	case l.detailed > 0:
		l.detailed--
	case !l.crowded:
		l.crowded = true
	case l.findings > 1:
		l.findings--
	default:
		return false
	}

	return true
}

func (p *printer) captureOutput(write func(*printer)) string {
	var text strings.Builder
	buffered := *p
	buffered.w = &text
	write(&buffered)
	return text.String()
}

var colourCodes = regexp.MustCompile("\x1b\\[[0-9;]*m")

// countTerminalRows includes the rows into which the terminal wraps a long command.
func (p *printer) countTerminalRows(text string) (n int) {
	for line := range strings.Lines(colourCodes.ReplaceAllString(text, "")) {
		width := utf8.RuneCountInString(strings.TrimSuffix(line, "\n"))
		n += 1 + max(width-1, 0)/(p.width+1)
	}
	return n
}

// rankFindingsAndRemarks ranks the essential findings of every group before the remaining findings of any group.
func (s *screen) rankFindingsAndRemarks() {
	added := map[int]bool{}
	add := func(i int) {
		if added[i] {
			return
		}
		added[i] = true
		if f := &s.Findings[i]; f.Kind == findings.LogIncomplete {
			s.gaps = append(s.gaps, f)
		} else {
			s.ranked = append(s.ranked, f)
		}
	}

	isRoutineAt := func(i int) bool { return isSlowStartOrEndedRule(&s.Findings[i]) }
	for _, g := range s.Groups {
		hasFix := false
		for rank, i := range slices.DeleteFunc(slices.Clone(g.Findings), isRoutineAt) {
			f := &s.Findings[i]
			isCause := g.Underlying != nil && g.Underlying.Finding == i
			isFirstFix := f.Command != "" && !hasFix
			if rank == 0 || isCause || f.Urgent != "" || isFirstFix {
				add(i)
			}
			hasFix = hasFix || f.Command != ""
		}
	}

	for i := range s.Findings {
		if !isRoutineAt(i) && s.Findings[i].MayBeOngoing() {
			add(i)
		}
	}

	for i := range s.Findings {
		if !isRoutineAt(i) {
			add(i)
		}
	}

	for i := range s.Findings {
		if s.Findings[i].Ongoing {
			add(i)
		}
	}
	s.collectRemarks()
}

// isSlowStartOrEndedRule reports whether a finding is only a slow start, or a rule that has ended. These must not hide
// real problems.
func isSlowStartOrEndedRule(f *finding) bool {
	_, byRule := f.Causes[event.ReasonRule]
	_, slowStart := f.Causes[event.ReasonEasing]
	return f.Kind == findings.Limited && f.Urgent == "" && !f.EndUnknown && (slowStart || (byRule && !f.Ongoing))
}

// collectRemarks puts the routine findings that have ended last, so that they are the first to be cut.
func (s *screen) collectRemarks() {
	stated := map[int]bool{}
	var ended []string
	for i := range s.Findings {
		f := &s.Findings[i]
		stated[f.LimitID] = true
		if isSlowStartOrEndedRule(f) && !f.Ongoing {
			ended = append(ended, f.Text)
		}
	}

	for _, l := range s.Limits {
		if !stated[l.ID] {
			s.remarks = append(s.remarks, l.Text)
		}
	}

	for _, note := range s.Notes {
		if !slices.Contains(s.caveats, note) {
			s.remarks = append(s.remarks, note)
		}
	}

	s.firstEnded = len(s.remarks)
	s.remarks = append(s.remarks, ended...)
}

func (p *printer) printScreenWithLayout(s *screen, l layout) {
	fmt.Fprint(p.w, s.warnings)
	p.printHeadlineAndLag(s.document, s.empty)
	p.printGroupStates(s.Groups)

	if l.checks {
		p.printCheckResults(s.Report, s.Topics)
	}
	if !l.checks || len(s.Topics) > maxTopicsWithChecks {
		p.printUncheckedTopics(s.Topics, l)
	}

	p.printLogGaps(s.gaps, l)
	for _, caveat := range s.caveats {
		if caveat != "" {
			p.printWrapped(term.Yellow, "", "", caveat)
		}
	}

	hasEnded := func(f *finding) bool { return !f.MayBeOngoing() }
	shown := slices.Concat(slices.DeleteFunc(slices.Clone(s.ranked[:l.findings]), hasEnded),
		slices.DeleteFunc(slices.Clone(s.ranked[:l.findings]), (*finding).MayBeOngoing))
	printed := map[string]bool{}
	followsEvidence := false
	for i, f := range shown {
		hasEvidence := slices.Index(s.ranked, f) < l.detailed
		if i == 0 || hasEvidence || followsEvidence {
			fmt.Fprintln(p.w)
		}
		followsEvidence = hasEvidence
		beginsPeriod := i == 0 || hasEnded(f) != hasEnded(shown[i-1])
		if beginsPeriod && !l.crowded { // each ended finding says so itself
			p.printPeriodHeading(f)
		}
		p.printScreenFinding(f, l, hasEvidence, printed)
	}

	fmt.Fprintln(p.w)
	if !l.crowded {
		p.printReplaySuggestions(s.Recoveries)
	}
	if !p.knowsRulesFile && slices.ContainsFunc(shown, func(f *finding) bool {
		return f.Command != "" || f.End != ""
	}) {
		p.printWrapped(term.Plain, "", "", rulesFileHint)
	}

	for i, remark := range s.remarks[:l.notes] {
		label := "Note: "
		if i >= s.firstEnded {
			label = "Ended: "
		}
		p.printWrapped(term.Plain, label, strings.Repeat(" ", len(label)), remark)
	}
	p.printOmissions(s, l)
}

func (p *printer) printGroupStates(groups []triage.Group) {
	if len(groups) == 1 && groups[0].LongWait != nil {
		p.printWrapped(term.Yellow, "", "", "Backlog: "+describeLongWait(groups[0].LongWait)+".")
	}
	if len(groups) < 2 {
		return
	}

	var troubled, waiting, healthy []string
	for _, g := range groups {
		switch name := term.Visible(g.Group); {
		case g.InTrouble():
			troubled = append(troubled, name)
		case g.LongWait != nil:
			waiting = append(waiting, name)
		case g.State == triage.OK:
			healthy = append(healthy, name)
		}
	}

	p.printGroupNamesLine(term.Plain, "Groups with findings", troubled)
	p.printGroupNamesLine(term.Yellow, "Groups with long-waiting records", waiting)
	p.printGroupNamesLine(term.Green, "All checks OK", healthy)
}

// printUncheckedTopics names each check without a result, with its groups and the first reason.
func (p *printer) printUncheckedTopics(topics []findings.Topic, l layout) {
	for _, q := range findings.Questions {
		groups := map[string]bool{}
		reasons := map[string]bool{}
		reason := ""
		var open []findings.Topic
		for i := range topics {
			if t := &topics[i]; t.Checks[q] == findings.NotChecked {
				groups[t.Group] = true
				open = append(open, *t)
				reason = cmp.Or(reason, t.Reasons[q])
				reasons[t.Reasons[q]] = true
			}
		}

		if len(reasons) > 1 && l.crowded {
			reason = "The reasons differ by topic, and --all shows them."
		} else if len(reasons) > 1 {
			reason = fmt.Sprintf("First of %d reasons: %s", len(reasons), reason)
		}
		if len(groups) > 0 {
			names := english.NamedList("group", slices.Sorted(maps.Keys(groups)), 3)
			label := strings.ToLower(findings.CheckLabel(q, open, nil))
			p.printWrapped(term.Yellow, "", indent, fmt.Sprintf("%s %s for %s. %s", q.Label(), label, names, reason))
		}
	}
}

func (p *printer) printLogGaps(gaps []*finding, l layout) {
	used := 0
	for i, f := range gaps {
		text := p.captureOutput(func(p *printer) { p.printScreenFinding(f, l, l.detailed > l.findings, map[string]bool{}) })
		used += p.countTerminalRows(text)
		if l.crowded && used > gapRows && i > 0 {
			var proxies []string
			for _, other := range gaps[i:] {
				proxies = append(proxies, cmp.Or(other.Proxy, "(no proxy named)"))
			}
			more := english.GroupedCount(int64(len(proxies)), "more gap")
			p.printWrapped(term.Bold, "",
				indent, fmt.Sprintf("The audit log has %s, for %s.", more, english.NamedList("proxy", proxies, 10)))
			return
		}

		fmt.Fprint(p.w, text)
	}
}

// printScreenFinding leaves out the commands and advice that are in printed, and adds its own.
func (p *printer) printScreenFinding(f *finding, l layout, hasEvidence bool, printed map[string]bool) {
	isNew := func(text string) bool {
		seen := printed[text]
		printed[text] = true
		return text != "" && !seen
	}

	label := p.styledKindLabel(f.Kind) + "  "
	advice := f.Advice
	if hasEvidence {
		p.printWrapped(term.Dim, label, indent, p.describeGroupAndPeriod(f))
		p.printWrapped(term.Bold, indent, indent, f.Text)
		for _, evidence := range f.Evidence {
			p.printWrapped(term.Plain, indent+"- ", indent+"  ", evidence)
		}
	} else {
		p.printWrapped(term.Plain, label, indent, p.describeGroupAndPeriod(f)+": "+f.Text)
		if f.Remedy != nil {
			advice = f.Remedy.Effect
		} else if l.crowded { // otherwise the advice stays, because it is the finding's only fix
			advice = f.Urgent
		}
	}

	if printed[f.Command] && f.Remedy != nil {
		advice = "The fix above also covers this finding."
		if hasEvidence {
			advice = strings.TrimSpace(f.AdviceBesideRemedy + " " + advice)
		}
	}
	if advice != "" {
		p.printWrapped(term.Plain, indent, indent, advice)
	}
	if needs := remedy.MissingPrerequisite(&f.Finding); f.Command+f.End != "" && isNew(needs) {
		p.printWrapped(term.Alarm, indent, indent, needs)
	}
	if isNew(f.Command) {
		p.printCommand("Fix", f.Command)
	}

	if isNew(f.End) {
		p.printCommand("To remove the rule when you no longer need it", f.End)
	}
	if !l.crowded && isNew(strings.Join(f.Replay, "\n")) {
		p.printReplayCommands(f.Replay, f.replayNote)
	}
	if hasEvidence && f.Replay == nil && isNew(f.Next) {
		p.printCommand("Inspect", f.Next)
	}
}

// printOmissions counts what the screen lacks, and says how to get it.
func (p *printer) printOmissions(s *screen, l layout) {
	byKind := map[findings.Kind]int{}
	for _, f := range s.ranked[l.findings:] {
		byKind[f.Kind]++
	}

	var kinds, parts []string
	for _, kind := range findings.Kinds {
		if n := byKind[kind]; n > 0 {
			kinds = append(kinds, fmt.Sprintf("%d %s", n, kind.Label()))
		}
	}

	if n := len(s.ranked) - l.findings; n > 0 {
		parts = append(parts, english.GroupedCount(int64(n), "finding")+" ("+strings.Join(kinds, ", ")+")")
	}
	if n := len(s.remarks) - max(l.notes, s.firstEnded); n > 0 {
		parts = append(parts, fmt.Sprint(n, english.OneOrMany(n, " ended pause or limit", " ended pauses or limits")))
	}
	if n := s.firstEnded - l.notes; n > 0 {
		parts = append(parts, english.GroupedCount(int64(n), "note"))
	}
	if len(parts) > 0 {
		p.printWrapped(term.Bold, "", "", "Not shown: "+strings.Join(parts, ", ")+". --all shows everything.")
	}

	if len(s.Groups) > 1 {
		p.printWrapped(term.Plain, "", "", "Add --group NAME --full for the details, timeline and tables of a group.")
	} else if len(s.Topics) > 0 {
		p.printWrapped(term.Plain, "", "", "Add --full for the details, timeline and tables.")
	}
}
