package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// PolicyAction is one kind of thing that a policy has done, or would have done.
type PolicyAction struct {
	Policy string `json:"policy"`
	Rule   string `json:"rule,omitempty"`
	Action string `json:"action"`
	From   string `json:"from,omitempty"` // this and the next are for "change"
	To     string `json:"to,omitempty"`
	DryRun bool   `json:"dry_run"`
}

// PolicyCount counts the acknowledgements of single records with an action. A change counts if the broker has applied
// it.
type PolicyCount struct {
	PolicyAction
	Records int64 `json:"records"`
}

// maxActions limits the kinds that a topic counts by rule in a period.
const maxActions = 256

func (l *Ledger) countPolicyAction(t *Topic, at micros.Time, key PolicyAction, records int64) {
	if at < l.Since {
		return
	}

	p := l.getOrAddPeriod(&t.Periods, at)
	if p.actions[key] == nil && len(p.actions) >= maxActions {
		key = PolicyAction{Policy: Others, Action: Others, DryRun: key.DryRun}
	}
	if p.actions == nil {
		p.actions = map[PolicyAction]*int64{}
	}

	if p.actions[key] == nil {
		own := PolicyAction{
			Policy: strings.Clone(key.Policy),
			Rule:   strings.Clone(key.Rule),
			Action: strings.Clone(key.Action),
			From:   strings.Clone(key.From),
			To:     strings.Clone(key.To),
			DryRun: key.DryRun,
		}
		p.actions[own] = new(int64)
	}

	*p.actions[key] += records
}

// countAckTypeChange counts a range whose acknowledgement the broker has applied.
func (l *Ledger) countAckTypeChange(e *story.Event, delivery *deliveryRange) {
	if change := e.ChangeAt(delivery.first); change != nil {
		key := PolicyAction{Policy: change.Name, Rule: story.RuleOf(change), Action: change.Action}
		key.From, key.To = e.Ack.Types(delivery.first)
		l.countPolicyAction(delivery.partition.Topic, eventTime(e), key, delivery.size())
	}
}

func (l *Ledger) countDryRuns(e *story.Event, t *Topic) {
	for i := range e.Policy {
		run := &e.Policy[i]
		if run.Action != "dry_run" || len(run.Ranges) == 0 {
			continue
		}
		key := PolicyAction{Policy: run.Name, Rule: story.RuleOf(run), Action: run.Would, DryRun: true}
		if run.Would == "change" {
			key.From = run.Ranges[0].From
			key.To = run.Ranges[0].To
		}
		l.countPolicyAction(t, eventTime(e), key, min(int64(run.Records), maxRangeSize))
	}
}

// isRejectChangedToRetry reports whether a policy has chosen to release a rejected record. dlq does that only for want
// of a dead letter.
func isRejectChangedToRetry(e *story.Event, offset int64) bool {
	change := e.ChangeAt(offset)
	if change == nil {
		return false
	}
	cause, _ := change.Facts()
	ackType, forwardedType := e.Ack.Types(offset)
	return cause == "" && ackType == event.AckReject && forwardedType == event.AckRelease
}

// PolicyCounts returns what policies have done, in a stable order.
func (t *Topic) PolicyCounts() (all []PolicyCount) {
	sums := map[PolicyAction]int64{}
	for _, p := range t.Periods {
		for key, records := range p.actions {
			sums[key] += *records
		}
	}
	for key, records := range sums {
		all = append(all, PolicyCount{PolicyAction: key, Records: records})
	}
	slices.SortFunc(all, func(a, b PolicyCount) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return all
}

// settledRenew is a member's latest Renew of a record that was already settled.
type settledRenew struct {
	Partition *Partition
	Offset    int64
	At        micros.Time
}

func (l *Ledger) recordRenewOfSettledRecord(e *story.Event) {
	m := l.findMember(memberKeyOf(e))
	p := l.partitions[partitionKeyOf(&e.Target)]
	if m == nil || p == nil {
		return
	}
	m.SettledRenew = nil
	for _, r := range e.Ack.Asked {
		if r.Type == event.AckRenew {
			m.SettledRenew = &settledRenew{Partition: p, Offset: int64(r.First), At: eventTime(e)}
		}
	}
}

// injectionKey is a rule that has injected faults. The group is empty unless a member was hit.
type injectionKey struct{ Rule, Group string }

// Injection counts the events of a proxy in which a rule has acted.
type Injection struct {
	Span
	Times int64
}

// recordPolicyActions counts what policies did to a request. m and t are nil unless it is from a member, and
// acknowledges records.
func (l *Ledger) recordPolicyActions(e *story.Event, m *Member, t *Topic) {
	at := eventTime(e)
	var faultRules []string
	for i := range e.Policy {
		action := &e.Policy[i]
		if at < l.Since || action.Action == "dry_run" {
			continue
		}

		faultRules = append(faultRules, story.FaultRules(action)...)
		if m == nil {
			continue
		}

		records := min(max(int64(e.Ack.Records), 1), maxRangeSize)
		change := ""
		if action.Action == "pass" {
			l.countRuleDelays(action, m, t, at, records)
			continue
		}
		if len(action.Ranges) > 0 {
			records = 0
			change = strings.TrimSuffix(action.Ranges[0].From+" to "+action.Ranges[0].To, " to ")
		}

		for _, r := range action.Ranges {
			records += min(max(int64(r.Last-r.First), 0), maxRangeSize) + 1
		}

		words := slices.DeleteFunc([]string{action.Name, story.RuleOf(action), action.Action, change, action.ErrorName,
			action.Did}, func(word string) bool { return word == "" })
		l.getOrAddGroupTimeline(m.Group).Add(timeline.Key{
			Measure: timeline.Policy,
			Detail:  strings.Join(words, " "),
			Rule:    story.RuleOf(action),
			Of:      m.Subject,
		}, at, records)

		if t != nil && (action.Action == "failed" || action.Action == "withhold") {
			l.countPolicyAction(t, at, PolicyAction{
				Policy: action.Name,
				Rule:   story.RuleOf(action),
				Action: action.Action,
			}, records)
		}
	}

	slices.Sort(faultRules)
	for _, rule := range slices.Compact(faultRules) {
		l.Streams[e.Stream.ID].countInjection(rule, m, at)
	}
}

// countRuleDelays counts all acknowledgements of an event for each rule that has delayed its request, because they have
// all waited.
func (l *Ledger) countRuleDelays(action *event.Action, m *Member, t *Topic, at micros.Time, records int64) {
	for _, rule := range story.DelayingRules(action) {
		l.getOrAddGroupTimeline(m.Group).Add(timeline.Key{
			Measure: timeline.Policy,
			Detail:  action.Name + " " + rule + " delay",
			Rule:    rule,
			Of:      m.Subject,
		}, at, records)
		if t != nil {
			l.countPolicyAction(t, at, PolicyAction{Policy: action.Name, Rule: rule, Action: "delay"}, records)
		}
	}
}

func (s *Stream) countInjection(rule string, m *Member, at micros.Time) {
	key := injectionKey{Rule: strings.Clone(rule)}
	if m != nil {
		key.Group = m.Group
	}
	if s.Injections[key] == nil && len(s.Injections) >= maxActions {
		key = injectionKey{Rule: Others}
	}
	if s.Injections == nil {
		s.Injections = map[injectionKey]*Injection{}
	}

	before := cmp.Or(s.Injections[key], &Injection{})
	s.Injections[key] = &Injection{Span: before.With(Span{From: at, To: at}), Times: before.Times + 1}
}
