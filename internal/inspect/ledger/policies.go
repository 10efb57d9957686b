package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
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

// PolicyCount counts the acknowledgements of single records with an action. A change counts if the broker has applied it.
type PolicyCount struct {
	PolicyAction
	Records int64 `json:"records"`
}

// maxActions limits the kinds that a topic counts by rule in a period.
const maxActions = 256

func (a *Ledger) countAction(t *Topic, at int64, key PolicyAction, records int64) {
	if at < a.Since {
		return
	}
	p := a.periodOf(&t.Periods, at)
	if p.actions[key] == nil && len(p.actions) >= maxActions {
		key = PolicyAction{Policy: Others, Action: Others, DryRun: key.DryRun}
	}
	if p.actions == nil {
		p.actions = map[PolicyAction]*int64{}
	}
	if p.actions[key] == nil {
		own := PolicyAction{strings.Clone(key.Policy), strings.Clone(key.Rule), strings.Clone(key.Action), strings.Clone(key.From), strings.Clone(key.To), key.DryRun}
		p.actions[own] = new(int64)
	}
	*p.actions[key] += records
}

// countChange counts a range whose acknowledgement the broker has applied.
func (a *Ledger) countChange(e *story.Event, d *part) {
	if change := e.ChangeAt(d.first); change != nil {
		key := PolicyAction{Policy: change.Name, Rule: story.RuleOf(change), Action: change.Action}
		key.From, key.To = e.Ack.Types(d.first)
		a.countAction(d.partition.Topic, e.At().UnixMicro(), key, d.size())
	}
}

func (a *Ledger) countDryRuns(e *story.Event, t *Topic) {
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
		a.countAction(t, e.At().UnixMicro(), key, min(int64(run.Records), maxRange))
	}
}

// isRetried reports whether a policy has chosen to release a rejected record. dlq does that only for want of a dead letter.
func isRetried(e *story.Event, offset int64) bool {
	change := e.ChangeAt(offset)
	if change == nil {
		return false
	}
	cause, _ := change.Facts()
	asked, sent := e.Ack.Types(offset)
	return cause == "" && asked == event.AckReject && sent == event.AckRelease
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
		all = append(all, PolicyCount{key, records})
	}
	slices.SortFunc(all, func(a, b PolicyCount) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return all
}

// settledRenew is a member's latest Renew of a record that was already settled.
type settledRenew struct {
	Partition  *Partition
	Offset, At int64
}

func (a *Ledger) noteAlreadySettled(e *story.Event) {
	m := a.findMember(memberKeyOf(e))
	p := a.partitions[keyOf(&e.Target)]
	if m == nil || p == nil {
		return
	}
	m.SettledRenew = nil
	for _, r := range e.Ack.Asked {
		if r.Type == event.AckRenew {
			m.SettledRenew = &settledRenew{p, int64(r.First), e.At().UnixMicro()}
		}
	}
}

// strikeKey is a rule that has injected faults. The group is empty unless a member was hit.
type strikeKey struct{ Rule, Group string }

// Strike counts the events of a proxy in which a rule has acted.
type Strike struct {
	Span
	Times int64
}

// notePolicies counts what policies did to a request. m and t are nil unless it is from a member, and acknowledges records.
func (a *Ledger) notePolicies(e *story.Event, m *Member, t *Topic) {
	at := e.At().UnixMicro()
	var struck []string
	for i := range e.Policy {
		did := &e.Policy[i]
		if at < a.Since || did.Action == "dry_run" {
			continue
		}
		struck = append(struck, story.FaultRules(did)...)
		if m == nil {
			continue
		}
		records := min(max(int64(e.Ack.Records), 1), maxRange)
		change := ""
		if did.Action == "pass" {
			a.countDelays(did, m, t, at, records)
			continue
		}
		if len(did.Ranges) > 0 {
			records = 0
			change = strings.TrimSuffix(did.Ranges[0].From+" to "+did.Ranges[0].To, " to ")
		}
		for _, r := range did.Ranges {
			records += min(max(int64(r.Last-r.First), 0), maxRange) + 1
		}
		words := slices.DeleteFunc([]string{did.Name, story.RuleOf(did), did.Action, change, did.ErrorName, did.Did}, func(word string) bool { return word == "" })
		a.activityOf(m.Group).Add(timeline.Key{Measure: timeline.Policy, Detail: strings.Join(words, " "), Of: m.Subject}, at, records)
		if t != nil && (did.Action == "failed" || did.Action == "withhold") {
			a.countAction(t, at, PolicyAction{Policy: did.Name, Rule: story.RuleOf(did), Action: did.Action}, records)
		}
	}
	slices.Sort(struck)
	for _, rule := range slices.Compact(struck) {
		a.Streams[e.Stream.ID].noteStrike(rule, m, at)
	}
}

// countDelays counts all acknowledgements of an event for each rule that has delayed its request, because they have all waited.
func (a *Ledger) countDelays(did *event.Action, m *Member, t *Topic, at, records int64) {
	for _, rule := range story.DelayingRules(did) {
		a.activityOf(m.Group).Add(timeline.Key{Measure: timeline.Policy, Detail: did.Name + " " + rule + " delay", Of: m.Subject}, at, records)
		if t != nil {
			a.countAction(t, at, PolicyAction{Policy: did.Name, Rule: rule, Action: "delay"}, records)
		}
	}
}

func (s *Stream) noteStrike(rule string, m *Member, at int64) {
	key := strikeKey{Rule: strings.Clone(rule)}
	if m != nil {
		key.Group = m.Group
	}
	if s.Strikes[key] == nil && len(s.Strikes) >= maxActions {
		key = strikeKey{Rule: Others}
	}
	if s.Strikes == nil {
		s.Strikes = map[strikeKey]*Strike{}
	}
	before := cmp.Or(s.Strikes[key], &Strike{})
	s.Strikes[key] = &Strike{before.With(Span{From: at, To: at}), before.Times + 1}
}
