// Package findings answers three questions about share groups, and says what stands out. It serves "ackproxy report",
// the web UI and the metrics of "ackproxy live". docs/reference/report.md says what each finding means.
//
// Start with Analyzer.Snapshot, which returns a Report. Package ledger has the facts. A rule reads the facts of one
// topic, and returns its result. It states what the counts show, and leaves the cause to the reader of the timeline.
package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Analyzer makes reports from the events in its ledger. Only one goroutine may use it at a time.
type Analyzer struct {
	*ledger.Ledger
	baselines     baselines
	latestView    *ledger.View
	topicsByGroup map[string][]*ledger.Topic // the topics in latestView
}

// New returns an Analyzer without events.
func New(o ledger.Options) *Analyzer { return &Analyzer{Ledger: ledger.New(o), baselines: baselines{}} }

// ruleResult is what rules say about a topic.
type ruleResult struct {
	findings            []Finding
	inconclusiveReasons []string // why the work is not known to succeed
	remarks             []string // what stands out, and is too little for a finding
}

func (r *ruleResult) merge(o ruleResult) {
	r.findings = append(r.findings, o.findings...)
	r.inconclusiveReasons = append(r.inconclusiveReasons, o.inconclusiveReasons...)
	r.remarks = append(r.remarks, o.remarks...)
}

func resultWithFindings(findings ...Finding) ruleResult { return ruleResult{findings: findings} }

// Snapshot returns the findings and tables for the events so far. The result shares no memory with the ledger. It takes
// time in proportion to what that holds, so call it about once a second at most.
func (a *Analyzer) Snapshot(facts ledger.ExternalFacts) (report *Report) {
	a.UseSnapshot(facts, func(r *Report) { report = r })
	return report
}

// UseSnapshot is Snapshot for a caller that goes on to analyse the report. A group that makes the rules or use panic
// is not checked. So use may be called several times, and the last call counts.
func (a *Analyzer) UseSnapshot(facts ledger.ExternalFacts, use func(*Report)) {
	failed, ok := a.Isolate(facts, func(failed ledger.FailedGroups) {
		report := a.buildReport(facts)
		a.addFailedGroups(report, failed, facts)
		use(report)
	})
	if ok {
		return
	}

	a.topicsByGroup = nil
	report := newEmptyReport()
	a.addFailedGroups(report, failed, facts)
	use(report)
}

func (a *Analyzer) buildReport(facts ledger.ExternalFacts) *Report {
	v := a.View(facts)
	a.latestView = v
	a.topicsByGroup = map[string][]*ledger.Topic{}
	maps.DeleteFunc(a.baselines, func(_ changeKey, c degradation) bool { return c.To < v.From })
	report, rows := buildReportTables(v)
	report.Injected = summarizeInjectedFaults(v)
	report.Limits, report.Findings = describeFetchLimits(v, rows)
	report.Findings = slices.Concat(report.Findings, findBlockedPartitions(v), findRefusedRequests(v),
		findLostOrRepeatedRecords(v, Lost), findDeadLettersWithoutPayload(v),
		findLostOrRepeatedRecords(v, Repeated), findIncompleteLogs(v))
	common := slices.Clone(report.Findings)
	report.Notes = collectReportNotes(v)
	rules := []func(*ledger.View, *ledger.Topic) ruleResult{findBrokerFaults, findDeadLetterProblems,
		findPartitionsBlockedByMarkers, a.baselines.findWorkAnomalies, checkRefusedLookalikeClients, findDeliveryStalls,
		findRecordsPassedWithoutDelivery}

	for _, t := range v.Topics() {
		row := rows[t]
		if row == nil {
			continue
		}

		keepsUp, all := checkBacklog(v, t, row)
		for _, rule := range rules {
			all.merge(rule(v, t))
		}

		report.Findings = append(report.Findings, all.findings...)
		for _, remark := range all.remarks {
			report.Notes = append(report.Notes, fmt.Sprintf("In %s: %s", groupName(row.Group), remark))
		}

		for i := range common {
			if f := &common[i]; f.concernsTopic(row.Group, row.Topic) && cmp.Or(f.topicID, t.ID) == t.ID {
				all.findings = append(all.findings, *f)
			}
		}

		if replayed := max(row.Replayed, row.Balance.Replayed); replayed > 0 {
			report.Notes = append(report.Notes,
				fmt.Sprintf("%s in %s that %s had not accepted %s replayed. The replayed copies count as new records.",
					english.GroupedCount(replayed, "record"), topicName(row.Topic), groupName(row.Group),
					english.OneOrMany(replayed, "was", "were")))
		}

		setTopicCheckResults(v, t, row, all, keepsUp)
		report.Topics = append(report.Topics, *row)
		a.topicsByGroup[row.Group] = append(a.topicsByGroup[row.Group], t)
	}

	report.Findings = dropHarmlessFitLockFindings(report.Findings)
	report.Findings = sortAndLinkFindings(report.Findings, v.End)
	markProxiesWithoutRulesFile(v, report.Findings)

	report.Checks = WorstCheckResults(report.Topics)
	if report.Checks[Accounted] == OK && len(v.GapsByProxy) > 0 { // a group that has no row may lack its events
		report.Checks[Accounted] = NotChecked
	}
	return report
}

// sortAndLinkFindings sorts findings, completes their texts and times, and links each effect to its likely cause.
func sortAndLinkFindings(all []Finding, now micros.Time) []Finding {
	slices.SortStableFunc(all, compareFindings)
	effects := slices.Index(Kinds, Behind)
	for i := range all {
		f := &all[i]
		f.Lead = f.Text
		f.Text = joinSentences(f.Lead, joinSentences(f.Details...))
		f.Since = ledger.TimeOf(f.span.From)
		f.Ongoing = f.span.Ongoing
		if !f.Ongoing {
			f.Until = ledger.TimeOf(min(f.span.To, now))
		}

		start := ledger.Span{From: cmp.Or(f.span.From, now), To: cmp.Or(f.span.From, now).Add(1)}
		for j := 0; slices.Index(Kinds, f.Kind) >= effects && f.EffectOf == "" &&
			slices.Index(Kinds, all[j].Kind) < effects; j++ {
			other := &all[j]
			// a limit loses and repeats nothing, and checkBacklog links its findings itself
			causes := other.Kind != Limited
			wasUnderWay := other.span.From > 0 && other.span.Extended(ledger.MinTroubleDuration).Overlaps(start)
			if causes && other.concernsTopic(f.Group, f.Topic) && wasUnderWay {
				f.EffectOf = other.Kind
			}
		}
	}

	return append([]Finding{}, all...)
}

// causeOrder breaks ties between findings of one kind and size.
var causeOrder = []ledger.Cause{
	event.ReasonQuota, event.ReasonEasing, event.ReasonHoldsRecords, event.ReasonPolicyDown, event.ReasonPolicyFailed,
	event.ReasonRule, event.ReasonNotRejoined,
	CauseThrottled, CauseDeadLetterTopic, CauseNoLeader, CauseStateTopic, CauseAcksFail, CauseRefused,
	CauseBelowMinISR, CauseUnreachable,
}

func (f *Finding) causeRank() int {
	return slices.IndexFunc(causeOrder, func(c ledger.Cause) bool {
		_, has := f.Causes[c]
		return has
	})
}

// compareFindings orders by kind, and puts the larger first. The first finding leads its group, so the wording decides
// only between findings that are alike in all else.
func compareFindings(a, b Finding) int {
	return cmp.Or(
		cmp.Compare(slices.Index(Kinds, a.Kind), slices.Index(Kinds, b.Kind)),
		cmp.Compare(b.Records, a.Records),
		strings.Compare(a.Group, b.Group),
		cmp.Compare(a.causeRank(), b.causeRank()),
		strings.Compare(a.LimitedBy, b.LimitedBy),
		strings.Compare(a.Topic, b.Topic),
		cmp.Compare(*cmp.Or(a.Partition, new(int32)), *cmp.Or(b.Partition, new(int32))),
		cmp.Compare(*cmp.Or(a.Offset, new(int64)), *cmp.Or(b.Offset, new(int64))),
		cmp.Compare(a.Basis, b.Basis),
		strings.Compare(a.ClientID, b.ClientID),
		strings.Compare(a.Proxy, b.Proxy),
		cmp.Compare(a.span.From, b.span.From),
		strings.Compare(a.Text, b.Text),
	)
}

// Concerns reports whether a finding is about a group, or may be.
func (f *Finding) Concerns(group string) bool {
	return f.Group == group || (f.Group == "" && (f.groups == nil || slices.Contains(f.groups, group)))
}

func (f *Finding) concernsTopic(group, topic string) bool {
	return f.Concerns(group) && (f.Topic == topic || f.Topic == "")
}

// newTopicFinding returns a finding with the basis Seen: events or brokers state it.
func newTopicFinding(kind Kind, t *ledger.Topic, during ledger.Span, format string, args ...any) Finding {
	return Finding{
		Kind:  kind,
		Group: t.Group.Name,
		Topic: t.Title(),
		Basis: Seen,
		Text:  fmt.Sprintf(format, args...),
		span:  during,
	}
}

// newFindingAroundTopic returns a finding whose sentence has nothing of its topic but the name.
func newFindingAroundTopic(kind Kind, t *ledger.Topic, during ledger.Span, before, after string) Finding {
	f := newTopicFinding(kind, t, during, "")
	f.setTextAroundTopic(before, after)
	return f
}

func (f *Finding) setTextAroundTopic(before, after string) {
	f.around = textAroundTopic{before: before, after: after}
	f.Text = before + topicName(f.Topic) + after
}

// withCause sets the cause of a finding, and its records.
func (f Finding) withCause(cause ledger.Cause, records int64) Finding {
	f.Records = records
	f.Causes = map[ledger.Cause]int64{cause: records}
	return f
}

func (f *Finding) addEvidence(format string, args ...any) {
	f.Evidence = append(f.Evidence, fmt.Sprintf(format, args...))
}

func (f *Finding) appendAdvice(text string) {
	f.Advice = joinSentences(f.Advice, text)
	if f.Remedy != nil {
		f.AdviceBesideRemedy = joinSentences(f.AdviceBesideRemedy, text)
	}
}
