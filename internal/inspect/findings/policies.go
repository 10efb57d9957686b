package findings

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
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

func (a *Analyzer) countAction(t *topic, at int64, key PolicyAction, records int64) {
	if at < a.since {
		return
	}
	p := a.periodOf(&t.periods, at)
	if p.actions[key] == nil && len(p.actions) >= maxActions {
		key = PolicyAction{Policy: others, Action: others, DryRun: key.DryRun}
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

// countChange counts a part whose acknowledgement the broker has applied.
func (a *Analyzer) countChange(e *story.Event, d *part) {
	if change := e.ChangeAt(d.first); change != nil {
		key := PolicyAction{Policy: change.Name, Rule: story.RuleOf(change), Action: change.Action}
		key.From, key.To = e.Ack.Types(d.first)
		a.countAction(d.partition.topic, e.At().UnixMicro(), key, d.size())
	}
}

func (a *Analyzer) countDryRuns(e *story.Event, t *topic) {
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
	if change == nil || strings.HasPrefix(change.Reason, "released, not rejected") {
		return false
	}
	asked, sent := e.Ack.Types(offset)
	return asked == event.AckReject && sent == event.AckRelease
}

func (t *topic) policyCounts() (all []PolicyCount) {
	sums := map[PolicyAction]int64{}
	for _, p := range t.periods {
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

var actionVerbs = map[string]string{
	"change": "changed", "withhold": "withheld", "delay": "delayed", "close": "closed the connection at", "answer": "given an error for",
}

// policyNotes has a sentence for each of the topic's policyCounts.
func (t *topic) policyNotes() (notes []string) {
	for _, c := range t.policyCounts() {
		who := "Policy " + name(c.Policy)
		if c.Rule != "" {
			who = "Rule " + name(c.Rule)
		}
		if c.DryRun {
			who += ", in a dry run, would have"
		}
		text := fmt.Sprintf("%s %s %s of %s in group %s", who, cmp.Or(actionVerbs[c.Action], "acted on"), count(c.Records, "acknowledgement"), name(t.title()), name(t.group.name))
		if c.To != "" {
			text += fmt.Sprintf(" from %s to %s", name(c.From), name(c.To))
		}
		notes = append(notes, text+".")
	}
	return notes
}

// settledRenew is a member's latest Renew of a record that was already settled.
type settledRenew struct {
	partition  *partition
	offset, at int64
}

func (a *Analyzer) noteAlreadySettled(e *story.Event) {
	m, p := a.members[memberKeyOf(e)], a.partitions[keyOf(&e.Target)]
	if m == nil || p == nil {
		return
	}
	m.settledRenew = nil
	for _, r := range e.Ack.Asked {
		if r.Type == event.AckRenew {
			m.settledRenew = &settledRenew{p, int64(r.First), e.At().UnixMicro()}
		}
	}
}

const renewingMember = "A Java consumer takes no new records while it renews one, so it may need a restart."

// settledRenewNotes names the members that have renewed a settled record within the last lock of their log.
func (v *view) settledRenewNotes() (notes []string) {
	for _, m := range v.ordered {
		r := m.settledRenew
		if r != nil && r.at > max(m.closedAt, m.origin.last-r.partition.topic.lock) && !m.origin.stopped && !m.origin.killed {
			notes = append(notes, fmt.Sprintf("In group %s, %s still renews %s, which a policy has settled. %s",
				name(m.group), m.client.title(), name(r.partition.record(r.offset).String()), renewingMember))
		}
	}
	return notes
}

// suggestRule gives the finding about a renewed record the rule that would free its partition.
func suggestRule(f *Finding, proxy *stream) {
	letter := "These lines do not show whether its proxy has the policy dlq. Without that, no dead letter would follow."
	switch {
	case proxy.deadLetters:
		letter = "Its proxy has the policy dlq, so a dead letter would follow."
	case proxy.namesPolicies:
		letter = "Its proxy has no policy dlq for Rejects, so no dead letter would follow."
	}
	f.Advice += " Without dry_run, the following rule would free the partition, by rejecting the record at its next Renew. " + letter +
		" The work may still be under way, and the rule does not stop it. " + renewingMember
	group := strings.ReplaceAll(f.Group, "*", "?")                        // a pattern has no escape, and this matches the least
	unique := uint16(crc32.ChecksumIEEE([]byte(f.Group + "/" + f.Topic))) // several groups may be stuck on one record
	f.Rule = fmt.Sprintf("{name: skip-%d-%d-%04x, match: {group: %q, topic: %q, partitions: [%[1]d], offsets: %[2]d, type: renew}, do: {change: reject}, dry_run: true}",
		*f.Partition, *f.Offset, unique, group, f.Topic)
}
