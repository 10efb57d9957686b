package live

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/remedy"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/panics"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// FindingsWindow is the time that findings cover. A record that is still held counts however old it is.
const FindingsWindow = recentPeriod

const (
	// Findings are computed at most this often, and so that they take a tenth of the time at most.
	findingsInterval = time.Second
	// The analyzer evicts old events only when it computes findings, so that happens this often even if nobody asks.
	maxFindingsInterval = time.Minute

	maxFindingNotes = 20
	maxOngoingNotes = 200
)

// analysis computes the findings of a model.
type analysis struct {
	analyzer *findings.Analyzer
	latest   *findings.Report      // never changed, so readers may keep it
	groups   []triage.Group        // the groups in latest, the most urgent first
	troubled []triage.Group        // the groups with a finding
	series   map[string]seriesView // timelines for latest, cached for the groups that were viewed
	// the last report that was made without an outage
	beforeOutage *findings.Report
	// earlier events are a backlog, which reaches back further for some partitions than for others
	startedAt        time.Time
	brokersQueriedAt time.Time // time of the brokers' snapshot in latest
	// sequence number of the first event; a proxy keeps only its latest events for the page
	firstSeq    uint64
	computedAt  time.Time
	computeTime time.Duration
	lagHistory  func(group string) []LagSample // may be nil
}

func newAnalysis(sink string, panicLog *panics.Log) analysis {
	return analysis{
		analyzer:     findings.New(ledger.Options{Window: FindingsWindow, Sink: sink, Panics: panicLog}),
		latest:       &findings.Report{},
		beforeOutage: &findings.Report{},
		startedAt:    time.Now(),
	}
}

// missesWindowStart reports whether a report lacks the start of its window, although the log has events from before.
func (a *analysis) missesWindowStart(r *findings.Report, now time.Time) bool {
	return a.firstSeq > 1 && now.Sub(r.From) < FindingsWindow
}

// Report returns what "ackproxy report" would say about the last minutes. It is empty unless Run is
// running or somebody watches. The caller must not change the result.
func (l *Live) Report() *findings.Report {
	report := &findings.Report{}
	l.withFeed(func(f *feed) { report = f.cachedReport(time.Now(), &l.cfg) })
	return report
}

// LatestTopics returns the topics of the latest report, and computes none. Do not change them.
func (l *Live) LatestTopics() (topics []findings.Topic) {
	l.withFeed(func(f *feed) { topics = f.model.analysis.latest.Topics })
	return topics
}

// TopicsWithoutGroup calls the method of that name on the ledger of the last minutes.
func (l *Live) TopicsWithoutGroup(lacks func(group string) bool) (topics []string) {
	l.withFeed(func(f *feed) { topics = f.model.analysis.analyzer.TopicsWithoutGroup(lacks) })
	return topics
}

// refreshFindings computes the findings if nobody has asked for them for a long time.
func (f *feed) refreshFindings(cfg *Config) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := &f.model.analysis
	if time.Since(cmp.Or(a.computedAt, a.startedAt)) > maxFindingsInterval {
		f.cachedReport(time.Now(), cfg)
	}
}

// cachedReport returns the current report. The caller holds f.mu.
func (f *feed) cachedReport(now time.Time, cfg *Config) *findings.Report {
	a := &f.model.analysis
	outage := cfg.currentOutage()
	hasOutageBegun := outage != nil && a.latest == a.beforeOutage
	if now.Sub(a.computedAt) < max(findingsInterval, 10*a.computeTime) && !hasOutageBegun {
		return a.latest
	}

	outside := ledger.ExternalFacts{
		Silent:        map[string]time.Time{},
		SilentGroups:  map[string][]string{},
		OneProxy:      cfg.Sink == "",
		CompleteSince: a.startedAt,
		NotAsked: "Lag is unknown. To query the brokers, run ackproxy live or ackproxy report with --upstream " +
			cmp.Or(cfg.Upstream, "HOST:PORT") + ".",
	}

	if cfg.Brokers != nil {
		outside.Brokers = cfg.Brokers()
	} else if cfg.Access != nil {
		outside.Brokers = f.model.brokers()
		if outside.Brokers == nil && f.lag.isPolling.Load() {
			outside.NotAsked = "The brokers have not responded yet."
		}
	}

	if cfg.Brokers != nil || outside.Brokers != nil {
		outside.NotAsked = "Lag is unknown: the brokers did not list the group. " +
			"Check that they are the group's cluster, and that the user has Describe on the group."
	}

	if s := outside.Brokers; s != nil && s.Err != nil && len(s.Groups) == 0 {
		outside.NotAsked = "Lag is unknown: " + s.Err.Error() + "."
	}

	// While events are missing, the present is where they end. Otherwise every lock would seem to have expired.
	if f.secondsBehindLog(now) == 0 && outage == nil && (cfg.Connected == nil || cfg.Connected()) {
		outside.Now = now
	}

	outside.Unread = f.unreadEventsWarning(now, cfg)
	f.model.evictIdle()
	if cfg.ExternalGaps != nil {
		for _, gap := range cfg.ExternalGaps() {
			if gap.Kind == coverage.Offline {
				outside.Lacks = append(outside.Lacks, gap)
			} else {
				outside.Silent[gap.Stream] = gap.From
				outside.SilentGroups[gap.Stream] = gap.Groups
			}
		}
	}

	began := time.Now()
	a.analyzer.UseSnapshot(outside, func(r *findings.Report) {
		if outage == nil {
			a.beforeOutage = r
		} else {
			withholdVerdicts(r, a.beforeOutage, outage)
		}
		a.latest = r
		a.groups = triage.Groups(r)
	})
	a.raiseGroupsWithGrowingLag()
	a.troubled = slices.DeleteFunc(slices.Clone(a.groups), func(g triage.Group) bool { return !g.InTrouble() })
	a.series = map[string]seriesView{}

	if outside.Brokers != nil {
		a.brokersQueriedAt = outside.Brokers.At
	}

	a.computedAt = now
	a.computeTime = time.Since(began)
	return a.latest
}

// seriesView is the timeline of a group. All fields are empty if there is none.
type seriesView struct {
	Group string `json:"group"`
	*timeline.Series
	Chart *chartView `json:"chart,omitempty"`
}

func (a *analysis) groupTimeline(group string) seriesView {
	if !a.hasGroup(group) {
		return seriesView{}
	}
	if _, known := a.series[group]; !known {
		series := a.analyzer.Series(group)
		if series == nil {
			return seriesView{}
		}
		chart := buildChart(series, a.latest, group)
		chart.LagAt = max(a.brokersQueriedAt.UnixMilli(), 0)
		if a.lagHistory != nil && len(series.Columns) > 0 {
			chart.LagLines = splitIntoLagLines(a.lagHistory(group), series.Columns[0])
		}
		a.series[group] = seriesView{Group: group, Series: series.Merged(), Chart: chart}
	}
	return a.series[group]
}

func (a *analysis) hasGroup(name string) bool {
	return slices.ContainsFunc(a.latest.Topics, func(t findings.Topic) bool { return t.Group == name })
}

// injectedFaultNotes returns a note for each rule that has injected faults.
func (a *analysis) injectedFaultNotes(q *query) (notes []Note) {
	for _, one := range a.latest.Injected {
		if q.group == "" || len(one.Groups) == 0 || slices.Contains(one.Groups, q.group) {
			notes = append(notes, Note{Kind: "faults_injected", Text: one.Text, Time: one.Until.UnixMilli()})
		}
	}
	return notes[:min(len(notes), maxFindingNotes)]
}

// limitNotes returns the notes about limits on deliveries that come before all findings.
func (a *analysis) limitNotes(q *query) (notes []Note) {
	const maxLimitNotes = 5
	for _, l := range a.latest.Limits {
		if q.hidesGroup(l.Group) {
			continue
		}
		n := Note{Kind: "deliveries_limited", Text: l.Text, Group: l.Group, Pauses: isActivePause(&l), LimitID: l.ID}
		if l.Reason == event.ReasonRule {
			n.Rule = l.Rule
		}
		if !l.Until.IsZero() {
			n.Until = l.Until.UnixMilli()
		}
		notes = append(notes, n)
	}

	return q.truncateNotes(notes, maxLimitNotes, "pauses and limits")
}

// spoolNotes says that dead letters of the chosen group wait, unless a finding does.
func (a *analysis) spoolNotes(q *query) (notes []Note) {
	saysSo := func(f findings.Finding) bool {
		_, ofLetters := f.Causes[findings.CauseDeadLetterTopic]
		return ofLetters && f.Ongoing && f.Group == q.group
	}
	if slices.ContainsFunc(a.latest.Findings, saysSo) {
		return nil
	}

	for i := range a.latest.Topics {
		if t := &a.latest.Topics[i]; t.Group == q.group && t.Spooled > 0 {
			text := fmt.Sprintf("%s from %s may still be in a proxy's spool (its local disk).",
				english.GroupedCount(t.Spooled, "dead letter"), english.Named("topic", t.Topic))
			notes = append(notes, Note{Kind: "letters_spooled", Text: text, Group: t.Group})
		}
	}
	return notes
}

// ruleNotes names the rules that have acted on acknowledgements.
func (a *analysis) ruleNotes(q *query) (notes []Note) {
	for i := range a.latest.Topics {
		t := &a.latest.Topics[i]
		if q.hidesGroup(t.Group) {
			continue
		}
		for _, text := range t.RuleNotes() {
			notes = append(notes, Note{Kind: "rule_acted", Text: text, Group: t.Group})
		}
	}
	return q.truncateNotes(notes, maxFindingNotes, "actions of rules")
}

// truncateNotes replaces the notes beyond a number with one that counts them.
func (q *query) truncateNotes(notes []Note, limit int, what string) []Note {
	if len(notes) <= limit {
		return notes
	}
	// The page shows a limit without an end as active. So the summary note has an end only if all omitted notes have
	// one.
	earliest := slices.MinFunc(notes[limit:], func(a, b Note) int { return cmp.Compare(a.Until, b.Until) })
	return append(notes[:limit], Note{
		Kind:  earliest.Kind,
		Until: earliest.Until,
		Text:  q.omittedNotesHint(what, len(notes)-limit) + ".",
	})
}

// omittedNotesHint says where to find the notes that have no room.
func (q *query) omittedNotesHint(what string, more int) string {
	if q.group == "" {
		return fmt.Sprintf("Select a group to see its %s (%d more)", what, more)
	}
	return fmt.Sprintf("To see the other %s of this group (%d more), run ackproxy report", what, more)
}

// unreadEventsWarning says why the model lacks events that the log has, or nothing.
func (f *feed) unreadEventsWarning(now time.Time, cfg *Config) string {
	advice := "ackproxy report reads all events."
	if cfg.Sink != "" {
		advice = "If that lasts, divide the groups among several instances, with ackproxy live --group."
	}

	switch behind := f.secondsBehindLog(now); {
	case cfg.currentOutage() != nil, cfg.Connected != nil && !cfg.Connected():
		return "This page is not up to date with the audit topic."
	case behind > 0:
		return fmt.Sprintf("This page is %d s behind the log. %s", behind, advice)
	case now.Sub(f.missedAt) < FindingsWindow:
		return "This page has missed events of the log. " + advice
	}
	return ""
}

// findingNotes returns the notes for the findings, in the order of the groups. Losses come first, and then
// the findings of a chosen group. Only findings that have ended are left out, unless there are very many.
func (a *analysis) findingNotes(q *query, target remedy.Target) []Note {
	all := a.latest.Findings
	chosen := cmp.Or(q.group, q.filter)
	var order []int
	for _, g := range a.troubled {
		if g.Group == chosen {
			order = slices.Concat(g.Findings, order)
		} else {
			order = append(order, g.Findings...)
		}
	}

	for i := range all {
		if all[i].Kind == findings.LogIncomplete && !slices.Contains(order, i) { // it belongs to no group
			order = append(order, i)
		}
	}

	if q.group != "" {
		order = slices.DeleteFunc(order, func(i int) bool { return !all[i].Concerns(q.group) })
		hasEnded := func(i int) bool { return !all[i].Ongoing }
		goesOn := func(i int) bool { return all[i].Ongoing }
		order = slices.Concat(slices.DeleteFunc(slices.Clone(order), hasEnded), slices.DeleteFunc(order, goesOn))
	}

	order = lossesFirst(order, all)

	var notes []Note
	sets := findings.GroupByTopic(all, order)
	for _, set := range sets {
		f := findings.Merge(all, set)
		if len(notes) < maxFindingNotes || (f.Ongoing && len(notes) < maxOngoingNotes) {
			notes = append(notes, findingNote(&f, target))
		}
	}

	if more := len(sets) - len(notes); more > 0 {
		notes = append(notes, Note{Kind: "more_findings", Text: q.omittedNotesHint("findings", more)})
	}
	return notes
}

// lossesFirst moves the losses to the front of some indexes into all. A loss needs an action even after it has ended.
func lossesFirst(order []int, all []findings.Finding) []int {
	var losses, others []int
	for _, i := range order {
		if all[i].Kind == findings.Lost {
			losses = append(losses, i)
		} else {
			others = append(others, i)
		}
	}
	return append(losses, others...)
}

func findingNote(f *findings.Finding, target remedy.Target) Note {
	n := Note{
		Kind:        string(f.Kind),
		Text:        f.Text,
		Basis:       f.Basis,
		Evidence:    f.Evidence,
		Advice:      adviceWithRules(f),
		Group:       f.Group,
		Topic:       f.Topic,
		Partition:   f.Partition,
		Offset:      f.Offset,
		Proxy:       f.Proxy,
		Client:      f.ClientID,
		Records:     f.Records,
		Example:     f.Example,
		Needs:       remedy.MissingPrerequisite(f),
		Command:     target.FixCommand(f),
		EndCommand:  target.EndCommand(f),
		Lead:        f.Lead,
		Details:     strings.TrimSpace(strings.Join(f.Details, " ")),
		LimitID:     f.LimitID,
		Explanation: f.Advice,
	}
	if n.Command != "" && f.Remedy != nil {
		n.Effect = f.Remedy.Effect
		n.OtherAdvice = f.AdviceBesideRemedy
	}

	for _, reason := range []ledger.Cause{event.ReasonRule, event.ReasonEasing} {
		if _, deliberate := f.Causes[reason]; deliberate && f.Kind == findings.Limited {
			n.Reason = string(reason)
		}
	}

	if !f.Since.IsZero() {
		n.Since = f.Since.UnixMilli()
	}
	if !f.Until.IsZero() {
		n.Until = f.Until.UnixMilli()
		n.EndUnknown = f.EndUnknown
	}
	return n
}

// isWindowBlocked reports whether the latest findings say that a window is blocked.
func (a *analysis) isWindowBlocked(w *partitionWindow) bool {
	for i := range a.latest.Findings {
		f := &a.latest.Findings[i]
		isBlocking := f.Kind == findings.Blocked && f.Ongoing
		if isBlocking && *f.Partition == w.partition && f.Topic == w.topic && f.Group == w.group {
			return true
		}
	}
	return false
}

func adviceWithRules(f *findings.Finding) string {
	if f.Remedy == nil {
		return f.Advice
	}
	return f.Advice + " " + strings.Join(f.Remedy.Rules, " ")
}
