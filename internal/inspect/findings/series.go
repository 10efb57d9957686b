package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// Series returns the timeline of a group of the latest Snapshot. It returns nil if there is none, or after a panic.
func (a *Analyzer) Series(group string) (series *timeline.Series) {
	a.Options.Panics.Guard("the timeline of "+groupName(group), func() { series = a.buildSeries(group) })
	return series
}

func (a *Analyzer) buildSeries(group string) *timeline.Series {
	v := a.latestView
	topics := a.topicsByGroup[group]
	if topics == nil {
		return nil
	}

	s := v.TimelineOf(topics)
	s.SetTitles()
	addContext := func(format string, items []string) {
		if len(items) > 0 {
			s.Context = append(s.Context, fmt.Sprintf(format, strings.Join(items, "; ")))
		}
	}

	if slices.ContainsFunc(s.Rows, func(r timeline.Row) bool { return r.Is(timeline.EmptyFetches) }) {
		s.Context = append(s.Context,
			"Empty fetches are counted only for idle members (no record for 10 s). The count can be a minute behind.")
	}

	clients := groupedNames{}
	for _, m := range v.ByGroup[group] {
		if m.LastSeen >= v.From {
			library := cmp.Or(m.Software, "unknown software")
			if m.Principal != "" {
				library += " as " + m.Principal
			}
			clients.add(quoteIfUnprintable(library), clientDisplayName(v, m.Client.ClientKey))
		}
	}

	addContext("Client libraries in use: %s.", clients.formatGroups())
	addContext("Other groups that read the same topics, with their client ids: %s.", otherGroupsReadingTopics(v,
		topics).formatGroups())
	g := v.BrokerGroup(topics[0])
	if g == nil {
		return s
	}

	members := groupedNames{}
	for _, m := range g.Members {
		what := "subscribed to nothing"
		if len(m.Subscribed) > 0 {
			what = "subscribed to " + topicNames(m.Subscribed)
		}
		if len(m.Assigned) == 0 {
			what += ", without a partition"
		}
		members.add(what, english.Named("client", m.ClientID))
	}

	addContext("The brokers list "+english.GroupedCount(int64(len(g.Members)), "member")+": %s.",
		members.formatGroups())
	addContext("Settings of the group: %s.", formatSettings(g.Config))
	for _, t := range topics {
		if settings := formatSettings(v.Brokers.Topics[t.Name]); settings != nil && !v.Deleted[t] {
			addContext("Settings of %s.", []string{topicName(t.Name) + ": " + strings.Join(settings, "; ")})
		}
		s.Context = slices.Concat(s.Context, describeUnloggedMembers(v, t, g), describeDownBrokers(v, t))
	}
	return s
}

// otherGroupsReadingTopics returns the client ids of the other groups that read some topics, by group.
func otherGroupsReadingTopics(v *ledger.View, topics []*ledger.Topic) groupedNames {
	all := groupedNames{}
	for _, t := range topics {
		for r := range v.Readers {
			if r.TopicID == t.ID {
				all.add(english.Quote(r.Group), english.Quote(r.ClientID))
			}
		}

		for _, g := range v.GroupsByName {
			for _, s := range v.Series[g.Topics[t.ID]] {
				all.add(english.Quote(g.Name), english.Quote(s.Member.Client.ID))
			}
		}

		reported := cmp.Or(v.Brokers, &sharelag.Snapshot{})
		for _, groups := range []map[string]*sharelag.Group{reported.Groups, reported.Others} {
			for group, g := range groups {
				for _, m := range g.Members {
					if slices.Contains(m.Subscribed, t.Name) {
						all.add(english.Quote(group), english.Quote(m.ClientID))
					}
				}
			}
		}
	}

	delete(all, english.Quote(topics[0].Group.Name))
	return all
}

func formatSettings(c sharelag.Config) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		all = append(all, quoteIfUnprintable(key+"="+c[key]))
	}
	return all
}

// groupedNames has names by what they have in common.
type groupedNames map[string][]string

func (n groupedNames) add(key, item string) { n[key] = append(n[key], item) }

func (n groupedNames) formatGroups() (all []string) {
	const maxItems = 20
	for _, key := range slices.Sorted(maps.Keys(n)) {
		if len(all) == maxItems {
			return append(all, english.GroupedCount(int64(len(n)-maxItems), "other"))
		}
		slices.Sort(n[key])
		all = append(all, key+" ("+joinFirstFew(slices.Compact(n[key]))+")")
	}
	return all
}
