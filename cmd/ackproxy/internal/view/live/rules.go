package live

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

const (
	maxDescribedRules = 4096
	maxRuleLists      = 20 // per group
	maxNamedProxies   = 3
)

// ruleKey identifies a rule by the checksum of its set, which is the same on all proxies that have it.
type ruleKey struct{ sha256, name string }

// ruleText is what the log says about a rule.
type ruleText struct {
	text          string // what it matches and does
	match, action string
	groups        []pattern.Pattern // nil if it may match any
}

// storeRuleDescriptions keeps what a control event of the kind "rules" says about each. Only a status says that they
// are active.
func (m *model) storeRuleDescriptions(line []byte) {
	var announced struct {
		Control struct {
			SHA256 string
			Rules  []struct {
				Name, Match, Do string
				Groups          []pattern.Pattern
			}
		}
	}

	if json.Unmarshal(line, &announced) != nil {
		return
	}

	for _, r := range announced.Control.Rules {
		m.ruleTexts.Add(ruleKey{sha256: announced.Control.SHA256, name: r.Name}, ruleText{
			text:   r.Match + ": " + r.Do,
			match:  r.Match,
			action: r.Do,
			groups: r.Groups,
		})
	}
}

// rulesView says which rules are active on the proxies of a group. It never has both lists empty.
type rulesView struct {
	Lists     []ruleList `json:"lists,omitempty"`
	Unknown   []string   `json:"unknown,omitempty"` // sentences
	LoneProxy bool       `json:"lone_proxy,omitempty"`
}

// ruleList has the rules of some proxies. They have stated that they have none if it has no Rules, and counts no
// others.
type ruleList struct {
	Proxies string     `json:"proxies"`
	Where   string     `json:"where"` // Proxies for a sentence
	Rules   []ruleView `json:"rules,omitempty"`
	Omitted int        `json:"omitted,omitempty"`
	Others  int        `json:"others,omitempty"` // they match only other groups
	Stale   bool       `json:"stale,omitempty"`
}

type ruleView struct {
	Name   string `json:"name"`
	DryRun bool   `json:"dry_run,omitempty"`
	Text   string `json:"text,omitempty"` // what it matches and does, if the page has read that event

	// the parts of Text
	Match  string `json:"match,omitempty"`
	Action string `json:"action,omitempty"`
	Note   string `json:"note,omitempty"`
}

// rulesView returns the rules of the proxies that serve a group.
func (m *model) rulesView(all *roster.Roster, group string) rulesView {
	v := rulesView{LoneProxy: all.Basis == roster.FromProxy}
	stated, unknown := splitProxiesByKnownStatus(all, m.analysis.latest, group)
	var keys []string
	lists := map[string]ruleList{}
	proxies := map[string][]string{}

	for _, p := range stated {
		key := fmt.Sprintf("%#v", p.Status.Rules)
		if proxies[key] == nil {
			keys = append(keys, key)
			lists[key] = m.ruleList(p.Status.Rules, group)
		}
		proxies[key] = append(proxies[key], p.Name)
	}

	for _, key := range keys[:min(len(keys), maxRuleLists)] {
		list := lists[key]
		list.Proxies = term.JoinFirst(proxies[key], maxNamedProxies)
		list.Where = english.NamedList("proxy", proxies[key], maxNamedProxies)
		v.Lists = append(v.Lists, list)
	}

	if more := len(keys) - maxRuleLists; more > 0 {
		text := fmt.Sprintf("ackproxy status shows the other sets of rules: %d more.", more)
		v.Unknown = append(v.Unknown, suggest.InText(text))
	}
	if len(unknown) > 0 {
		v.Unknown = append(v.Unknown, "The rules of "+english.NamedList("proxy", unknown, maxNamedProxies)+
			" are not known: there is no current status.")
	}
	if len(stated)+len(unknown) == 0 {
		v.Unknown = append(v.Unknown, "The rules are not known: no running proxy is known to serve this group.")
	}

	for _, text := range all.Unread {
		v.Unknown = append(v.Unknown, "Not read: "+term.Visible(text)+".")
	}
	return v
}

func (m *model) ruleList(sets []proxystatus.RuleSet, group string) (list ruleList) {
	for _, set := range sets {
		list.Omitted += set.Omitted
		list.Stale = list.Stale || set.Stale
		for _, r := range set.InForce {
			known, _ := m.ruleTexts.Get(ruleKey{sha256: set.SHA256, name: r.Name})
			if known.groups == nil { // the event that announced the rule may be older than the page's data
				known.groups = groupPatterns(&r)
			}
			if group != "" && known.groups != nil && !pattern.MatchesAny(known.groups, group) {
				list.Others++
				continue
			}
			if r.Note != "" {
				known.text = strings.TrimSpace(known.text + " (" + r.Note + ")")
			}

			list.Rules = append(list.Rules, ruleView{
				Name:   term.Visible(r.Name),
				DryRun: r.DryRun,
				Text:   term.Visible(known.text),
				Match:  term.Visible(known.match),
				Action: term.Visible(known.action),
				Note:   term.Visible(r.Note),
			})
		}
	}

	return list
}

// groupPatterns returns nil if the rule may match any group.
func groupPatterns(r *proxystatus.Rule) (patterns []pattern.Pattern) {
	for _, group := range r.Groups {
		patterns = append(patterns, pattern.Pattern(group))
	}
	return patterns
}

// splitProxiesByKnownStatus returns the proxies of a group that have a current status, and the names of those that may
// run without one.
func splitProxiesByKnownStatus(
	all *roster.Roster,
	r *findings.Report,
	group string,
) (stated []*roster.Proxy, unknown []string) {
	logged := proxiesInLog(r, group)
	listed := map[string]bool{}
	for i := range all.Proxies {
		p := &all.Proxies[i]
		listed[p.Name] = true
		serves := all.Basis == roster.FromProxy || logged[p.Name] || slices.Contains(p.Groups, group)
		switch {
		case !serves, p.State == roster.Stopped:
		case p.Status == nil:
			unknown = append(unknown, p.Name)
		default:
			stated = append(stated, p)
		}
	}

	for name := range logged {
		if !listed[name] && all.Basis != roster.FromProxy {
			unknown = append(unknown, name)
		}
	}

	slices.Sort(unknown)
	slices.SortStableFunc(stated, func(a, b *roster.Proxy) int { return strings.Compare(a.Name, b.Name) })
	return stated, slices.Compact(unknown)
}

// proxiesInLog returns the proxies that have served or limited a group. A roster lacks a group that was paused from the
// start.
func proxiesInLog(r *findings.Report, group string) map[string]bool {
	names := map[string]bool{}
	for i := range r.Pods {
		if r.Pods[i].Group == group {
			names[r.Pods[i].Proxy] = true
		}
	}

	for i := range r.Limits {
		if r.Limits[i].Group != group {
			continue
		}
		for _, name := range r.Limits[i].Proxies {
			names[name] = true
		}
	}
	return names
}
