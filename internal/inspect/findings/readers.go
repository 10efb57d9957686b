package findings

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// This file finds who is left to read a topic when members are removed from their group.

// brokerListedMembers returns the members of a group, if the brokers have reported them.
func brokerListedMembers(v *ledger.View, group string) (members []sharelag.Member, known bool) {
	if v.Brokers == nil || v.Brokers.Groups[group] == nil {
		return nil, false
	}
	g := v.Brokers.Groups[group]
	return g.Members, g.Described
}

// topicsReadBy returns the topics from which some members have had records, or to which they subscribe.
func topicsReadBy(v *ledger.View, members []*ledger.Member) []string {
	topics := map[string]bool{}
	for _, m := range members {
		for _, s := range m.Series {
			if !v.Deleted[s.Topic] {
				topics[s.Topic.Title()] = true
			}
		}
	}

	listed, _ := brokerListedMembers(v, members[0].Group)
	for _, m := range listed {
		if hasMember(members, m.ID) {
			for _, topic := range m.Subscribed {
				topics[topic] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(topics))
}

func hasMember(members []*ledger.Member, id string) bool {
	return slices.ContainsFunc(members, func(m *ledger.Member) bool { return m.ID == id })
}

// topicsWithoutReader returns the topics that no known member reads, apart from the leaving members and members that a
// rule has removed.
func topicsWithoutReader(v *ledger.View, group string, topics []string, leaving []*ledger.Member) []string {
	removals := slices.DeleteFunc(slices.Clone(v.LimitsByGroup[group]), func(l *limitlog.Limit) bool {
		return !l.Leave || l.State != limitlog.Active
	})
	read := map[string]bool{}
	listed, known := brokerListedMembers(v, group)

	for i := range listed {
		m := &listed[i]
		// A member that keeps restarting is listed under an id that the log does not have yet.
		mayBeSuccessor := !hasMember(v.ByGroup[group], m.ID) &&
			slices.ContainsFunc(leaving, func(o *ledger.Member) bool { return o.Client.ID == m.ClientID })
		isRemoved := slices.ContainsFunc(removals, func(l *limitlog.Limit) bool {
			return limitAppliesToListedMember(v, l, m)
		})
		if !hasMember(leaving, m.ID) && !mayBeSuccessor && !isRemoved {
			for _, topic := range m.Subscribed {
				read[topic] = true
			}
		}
	}

	for _, m := range v.ByGroup[group] {
		isRemoved := slices.ContainsFunc(removals, func(l *limitlog.Limit) bool {
			return v.LimitApplies(l, m, v.Present())
		})
		remains := !hasMember(leaving, m.ID) && !v.IsGone(m) && !isRemoved
		if !known && remains {
			for _, s := range m.Series {
				read[s.Topic.Title()] = true
			}
		}
	}

	return slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return read[topic] })
}

// extendSpanByMemberRemovals extends a period to the end of any removal of these members that follows it. Their peers
// had their partitions then.
func extendSpanByMemberRemovals(v *ledger.View, members []*ledger.Member, during ledger.Span) ledger.Span {
	extended := during
	for _, m := range members {
		for _, l := range v.LimitsOn(m, during.Extended(ledger.MinTroubleDuration)) {
			if l.Leave {
				extended.To = max(extended.To, l.To)
			}
		}
	}
	return extended
}

// isRemovedFromGroup reports whether a member removal that applied to m is still active.
func isRemovedFromGroup(v *ledger.View, m *ledger.Member) bool {
	keepsOut := func(l *limitlog.Limit) bool { return l.Leave && !l.DryRun && l.State == limitlog.Active }
	return slices.ContainsFunc(v.LimitsOn(m, ledger.Span{From: m.LastSeen, Ongoing: true}), keepsOut)
}
