package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// actionPhrases are followed by a number of records.
var actionPhrases = map[string]string{
	"change":   "changed the acknowledgement for",
	"withhold": "withheld the acknowledgement for",
	"delay":    "delayed the acknowledgement for",
	"close":    "closed the connection at the acknowledgement for",
	"answer":   "responded with an error to the acknowledgement for",
	"failed":   "failed to decide on the acknowledgement for",
}

// RuleNotes has a sentence for each thing that a rule has done in the topic.
func (topic *Topic) RuleNotes() []string {
	ofRules := slices.DeleteFunc(slices.Clone(topic.Policies), func(c ledger.PolicyCount) bool { return c.Rule == "" })
	// the page has the notes in its list of rules, and shows only one group
	return policyNotes(topicName(topic.Topic), ofRules, func(string, string) string { return "" })
}

// policyNotes has a sentence for each count.
func policyNotes(
	place string,
	counts []ledger.PolicyCount,
	noteOf func(policy, rule string) string,
) (notes []string) {
	for _, c := range counts {
		who := "Policy " + english.Quote(c.Policy)
		if c.Rule != "" {
			who = "Rule " + english.Quote(c.Rule)
		}
		if c.DryRun {
			who += ", in a dry run, would have"
		}

		action := cmp.Or(actionPhrases[c.Action], "acted on")
		if c.To != "" && c.Action == "change" {
			action = fmt.Sprintf("changed %s to %s for", ackTypeName(c.From), ackTypeName(c.To))
		}

		text := fmt.Sprintf("%s %s %s in %s", who, action, english.GroupedCount(c.Records, "record"), place)
		if c.Action == "failed" {
			text += ", so its on_failure setting applied. If that is respond or close, ackproxy then pauses the " +
				"deliveries. The proxy's own log (stderr) says why the policy failed"
		}
		notes = append(notes, joinSentences(text+".", formatRuleNote(c.Rule, noteOf(c.Policy, c.Rule))))
	}

	return notes
}

const renewingMemberAdvice = "A Java consumer that is stuck on the record processes no other records, and " +
	"those that it still fetches lapse. Restart it."

// settledRenewNotes names the members that have renewed a settled record within the last lock of their log.
func settledRenewNotes(v *ledger.View) (notes []string) {
	for _, m := range v.Members {
		r := m.SettledRenew
		renewedRecently := r != nil && r.At > max(m.ClosedAt, m.Origin.Last.Add(-r.Partition.Topic.Lock))
		if renewedRecently && !m.Origin.Stopped && !m.Origin.Killed {
			notes = append(notes,
				fmt.Sprintf("In %s, %s is still renewing the lock of record %s, which a policy has already settled. %s",
					groupName(m.Group), clientDisplayName(v, m.Client.ClientKey),
					bareName(r.Partition.Record(r.Offset).String()), renewingMemberAdvice))
		}
	}
	return notes
}

// Injection says that a rule has injected faults.
type Injection struct {
	Rule    string    `json:"rule"`
	Times   int64     `json:"times"` // events in which it has acted
	Since   time.Time `json:"since"`
	Until   time.Time `json:"until"`
	Groups  []string  `json:"groups"`
	Proxies []string  `json:"proxies"`
	Text    string    `json:"text"`
}

func summarizeInjectedFaults(v *ledger.View) (all []Injection) {
	type sum struct {
		ledger.Injection
		groups, proxies map[string]bool
	}

	byRule := map[string]*sum{}
	for _, s := range v.Streams {
		for key, injected := range s.Injections {
			if injected.To < v.From {
				continue
			}
			one := cmp.Or(byRule[key.Rule], &sum{groups: map[string]bool{}, proxies: map[string]bool{}})
			one.Span = one.With(injected.Span)
			one.Times += injected.Times
			one.groups[key.Group] = true
			one.proxies[coverage.ProxyOf(s.ID)] = true
			byRule[key.Rule] = one
		}
	}

	for _, rule := range slices.Sorted(maps.Keys(byRule)) {
		one := byRule[rule]
		where := proxyNames(sortedKeys(one.proxies))
		delete(one.groups, "")

		if len(one.groups) > 0 {
			where += ", in " + english.NamedList("group", sortedKeys(one.groups), maxListedNames)
		}

		all = append(all, Injection{
			Rule:    rule,
			Times:   one.Times,
			Since:   ledger.TimeOf(one.From),
			Until:   ledger.TimeOf(one.To),
			Groups:  append([]string{}, slices.Sorted(maps.Keys(one.groups))...),
			Proxies: slices.Sorted(maps.Keys(one.proxies)),
			Text: fmt.Sprintf("Faults were injected on purpose from %s to %s: chaos rule %s was applied on %s (%s).",
				formatTimeOfDay(one.From), formatTimeOfDay(one.To), english.Quote(rule), where,
				english.GroupedCount(one.Times, "audit event")),
		})
	}

	return all
}

// formatAckBlockingPolicies names the policies and rules that have withheld acknowledgements of a topic, or made them a
// Release.
func formatAckBlockingPolicies(t *ledger.Topic) string {
	all := map[string]bool{}
	for _, c := range t.PolicyCounts() {
		retries := c.Rule != "" && c.From == event.AckReject
		forcesRelease := c.To == event.AckRelease && !retries
		if !c.DryRun && (c.Action != "change" || forcesRelease) {
			all[strings.TrimSuffix(c.Policy+"/"+c.Rule, "/")] = true
		}
	}
	if len(all) == 0 {
		return ""
	}
	return english.NamedList("policy", sortedKeys(all), maxListedNames)
}
