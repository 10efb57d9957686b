package findings

import (
	"maps"
	"slices"
)

// rule finds one kind of finding.
type rule struct {
	kind Kind
	// question is the one that it answers, unless a finding names another. It is empty for a rule that only casts doubt.
	question Question
	// needs is what it cannot work without.
	needs func(*view, *topic) bool
	// A rule looks at one topic, or at all.
	inTopic func(*view, *topic) []Finding
	inAll   func(*view) []Finding
	// explainedBy has the kinds that are its likely cause, if they overlap it.
	explainedBy []Kind
}

var workCauses = []Kind{Broker, Blocked, Poison, Failing, Outlier, LockTooShort, Slow}

// rules run in this order: the brokers, single records, single members, and then what is common to a topic. Each may use
// what the earlier ones have found.
var rules = []rule{
	{kind: Broker, question: Succeeds, inTopic: (*view).brokerFindings},
	{kind: Broker, question: Accounted, inTopic: (*view).refusedLetters},
	{kind: Blocked, question: KeepsUp, inAll: (*view).blocked, explainedBy: []Kind{Broker}},
	{kind: Blocked, question: KeepsUp, inTopic: (*view).blockedByMarkers},
	{kind: Poison, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).poisoned},
	{kind: Outlier, question: Succeeds, inAll: (*view).outliers},
	{kind: Outlier, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).hoarders},
	{kind: LockTooShort, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).shortLock, explainedBy: []Kind{Broker}},
	{kind: Failing, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).crashLoop},
	{kind: Failing, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).failing},
	{kind: Failing, question: Succeeds, inTopic: (*view).commonHang},
	{kind: Failing, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).pastHangs},
	{kind: Slow, question: Succeeds, needs: (*view).hasWork, inTopic: (*view).slow},
	{kind: Slow, question: Succeeds, inTopic: (*view).otherStalls},
	{kind: LogIncomplete, inAll: (*view).incomplete},
	{kind: Behind, question: KeepsUp, needs: (*view).hasBrokers, inTopic: (*view).behind, explainedBy: append(workCauses, LogIncomplete)},
	{kind: Unseen, question: Accounted, inTopic: (*view).unseen, explainedBy: []Kind{Broker}},
	{kind: Lost, question: Accounted, inAll: func(v *view) []Finding { return v.recordFindings(Lost) }, explainedBy: workCauses},
	{kind: Repeated, question: Succeeds, inAll: func(v *view) []Finding { return v.recordFindings(Repeated) }, explainedBy: workCauses},
}

func (v *view) hasWork(t *topic) bool    { return len(v.series[t]) > 0 }
func (v *view) hasBrokers(t *topic) bool { return v.groupOf(t) != nil }

// apply adds the findings of a rule to v.found.
func (v *view) apply(r *rule, topics []*topic) {
	var found []Finding
	if r.inAll != nil {
		found = r.inAll(v)
	}
	for _, t := range topics {
		if r.inTopic != nil && (r.needs == nil || r.needs(v, t)) {
			found = append(found, r.inTopic(v, t)...)
		}
	}
	v.noteRecurrences(found)
	for _, f := range found {
		f.Kind = r.kind
		if f.questions == nil {
			f.questions = []Question{r.question}
		}
		f.Since = timeOf(f.span.from)
		f.Ongoing = f.span.ongoing
		if !f.Ongoing {
			f.Until = timeOf(min(f.span.to, v.now))
		}
		f.EffectOf = v.causeFor(&f, r.explainedBy)
		if f.Kind == Behind && f.EffectOf != "" {
			f.Advice = "Mend the cause before you add or restart members: see " + string(f.EffectOf) + "."
		}
		v.found = append(v.found, f)
	}
}

// causeFor returns the kind of the finding that was under way when an effect began. For a backlog, that is now.
func (v *view) causeFor(effect *Finding, kinds []Kind) (kind Kind) {
	latest := int64(-1)
	for i := range v.found {
		cause := &v.found[i]
		if effect.independent || cause.independent || !slices.Contains(kinds, cause.Kind) || !cause.isAbout(effect.Group, effect.Topic) {
			continue
		}
		if cause.Kind == Broker && effect.soleCause() == CauseRejected && cause.soleCause() != CauseDeadLetterTopic {
			continue // no broker makes a member reject
		}
		inTime := cause.span.from > 0 && cause.span.extended(minute).overlaps(span{from: effect.span.from, to: effect.span.from + 1})
		if effect.Kind == Behind || cause.span.from == 0 {
			inTime = cause.Ongoing && effect.Ongoing
		}
		if inTime && kind != Broker && cause.span.from > latest {
			kind = cause.Kind
			latest = cause.span.from
		}
	}
	return kind
}

// soleCause returns the cause of a finding, or "" if it has none or several.
func (f *Finding) soleCause() Cause {
	if len(f.Causes) != 1 {
		return ""
	}
	return slices.Collect(maps.Keys(f.Causes))[0]
}

func (f *Finding) isAbout(group, topic string) bool {
	inGroup := f.Group == group || f.Group == "" && (f.groups == nil || slices.Contains(f.groups, group))
	return inGroup && (f.Topic == topic || f.Topic == "")
}

// hasFound reports whether an earlier rule has found one of some kinds in a topic at a time.
func (v *view) hasFound(t *topic, during span, kinds ...Kind) bool {
	return slices.ContainsFunc(v.found, func(f Finding) bool {
		return slices.Contains(kinds, f.Kind) && f.isAbout(t.group.name, t.title()) && f.span.overlaps(during)
	})
}
