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

// Series returns the timeline of a group of the latest Snapshot, or nil.
func (a *Analyzer) Series(group string) *timeline.Series {
	v := a.latest
	topics := a.topicsOf[group]
	if topics == nil {
		return nil
	}
	s := v.TimelineOf(topics)
	say := func(format string, items []string) {
		if len(items) > 0 {
			s.Context = append(s.Context, fmt.Sprintf(format, strings.Join(items, "; ")))
		}
	}
	if slices.ContainsFunc(s.Rows, func(r timeline.Row) bool { return r.Is(timeline.EmptyFetches) }) {
		s.Context = append(s.Context, "Empty fetches count after 10 s without records, and reach the log up to a minute late.")
	}
	clients := sets{}
	for _, m := range v.ByGroup[group] {
		if m.LastSeen >= v.From {
			clients.add(visible(strings.TrimSpace(cmp.Or(m.Software, "unknown software")+" "+m.Principal)), titleOf(v, m.Client.ClientKey))
		}
	}
	say("Clients: %s.", clients.phrases())
	say("Other groups that read its topics: %s.", neighbours(v, topics).phrases())
	g := v.BrokerGroup(topics[0])
	if g == nil {
		return s
	}
	members := sets{}
	for _, m := range g.Members {
		what := "subscribed to " + visible(cmp.Or(few(m.Subscribed), "nothing"))
		if len(m.Assigned) == 0 {
			what += ", without a partition"
		}
		members.add(what, name(m.ClientID))
	}
	say("The brokers list "+english.GroupedCount(int64(len(g.Members)), "member")+": %s.", members.phrases())
	say("Settings of the group: %s.", settingsOf(g.Config))
	for _, t := range topics {
		if settings := settingsOf(v.Brokers.Topics[t.Name]); settings != nil && !v.Deleted[t] {
			say("Settings of %s.", []string{name(t.Name) + ": " + strings.Join(settings, "; ")})
		}
		s.Context = slices.Concat(s.Context, strangers(v, t, g), brokersDown(v, t))
	}
	return s
}

// neighbours returns the client ids of the other groups that read some topics, by group.
func neighbours(v *ledger.View, topics []*ledger.Topic) sets {
	all := sets{}
	for _, t := range topics {
		for r := range v.Readers {
			if r.TopicID == t.ID {
				all.add(name(r.Group), name(r.ClientID))
			}
		}
		for _, g := range v.GroupsByName {
			for _, s := range v.Series[g.Topics[t.ID]] {
				all.add(name(g.Name), name(s.Member.Client.ID))
			}
		}
		told := cmp.Or(v.Brokers, &sharelag.Survey{})
		for _, groups := range []map[string]*sharelag.Group{told.Groups, told.Others} {
			for group, g := range groups {
				for _, m := range g.Members {
					if slices.Contains(m.Subscribed, t.Name) {
						all.add(name(group), name(m.ClientID))
					}
				}
			}
		}
	}
	delete(all, name(topics[0].Group.Name))
	return all
}

func settingsOf(c sharelag.Config) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(c)) {
		all = append(all, visible(key+"="+c[key]))
	}
	return all
}

// sets has names by what they have in common.
type sets map[string][]string

func (s sets) add(key, item string) { s[key] = append(s[key], item) }

func (s sets) phrases() (all []string) {
	const most = 20
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if len(all) == most {
			return append(all, english.GroupedCount(int64(len(s)-most), "other"))
		}
		slices.Sort(s[key])
		all = append(all, key+" ("+few(slices.Compact(s[key]))+")")
	}
	return all
}
