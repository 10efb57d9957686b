package findings

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file distinguishes a backlog that the proxies' limits have caused from one that the members have caused.

// recoveryTime is how long after a limit the members may need to rejoin, and the rates to be their own again.
const recoveryTime = micros.Minute

// isThrottlingLimit reports whether a limit sets the pace of its members. A rule's batch size limit does not, and it
// may stay for good, so it must not hide a group that is too slow. Nor must a member that does not rejoin, which nobody
// has ordered.
func isThrottlingLimit(l *limitlog.Limit) bool {
	return l.ByPolicy() || (l.Withholds() && l.Reason != event.ReasonNotRejoined)
}

// recentThrottlingLimits returns the limits that throttle a group, or have until a moment ago.
func recentThrottlingLimits(v *ledger.View, group string) []*limitlog.Limit {
	return slices.DeleteFunc(slices.Clone(v.LimitsByGroup[group]), func(l *limitlog.Limit) bool {
		return !isThrottlingLimit(l) || !ledger.SpanOfLimit(l).Extended(recoveryTime).Overlaps(v.Present())
	})
}

// lastThrottleEnd returns when the last limit that throttled a group has ended, or 0.
func lastThrottleEnd(v *ledger.View, group string) (at micros.Time) {
	for _, l := range v.LimitsByGroup[group] {
		if isThrottlingLimit(l) && l.State != limitlog.Active {
			at = max(at, l.To)
		}
	}
	return at
}

// isExplainedByLimits reports whether limits apply to all members that could work off a backlog, in a partition or, if
// that is nil, in the topic.
func (b *backlog) isExplainedByLimits(v *ledger.View, partition *int32) bool {
	recent := recentThrottlingLimits(v, b.topic.Group.Name)
	if len(recent) == 0 {
		return false
	}
	if !b.group.Described {
		return slices.ContainsFunc(recent, (*limitlog.Limit).CoversGroup)
	}

	holders := 0
	for i := range b.group.Members {
		m := &b.group.Members[i]
		assigned := m.Assigned[b.topic.Name]
		if len(assigned) == 0 || (partition != nil && !slices.Contains(assigned, *partition)) {
			continue
		}
		if !slices.ContainsFunc(recent, func(l *limitlog.Limit) bool { return limitAppliesToListedMember(v, l, m) }) {
			return false
		}
		holders++
	}

	return holders > 0 || (b.assignedMembers == 0 && areAllMembersRemoved(v, b.topic, recent))
}

// areAllMembersRemoved reports whether the limits have removed each member that a topic had when they began, or has had
// since.
func areAllMembersRemoved(v *ledger.View, t *ledger.Topic, limits []*limitlog.Limit) (all bool) {
	var began micros.Time
	for _, l := range limits {
		if l.Leave {
			began = ledger.Earliest(began, l.From)
		}
	}

	for _, s := range v.Series[t] {
		m := s.Member
		takesOut := func(l *limitlog.Limit) bool { return l.Leave && v.LimitApplies(l, m, ledger.SpanOfLimit(l)) }
		leftBefore := v.IsGone(m) && max(m.LastSeen, m.ClosedAt) < began
		switch {
		case slices.ContainsFunc(limits, takesOut):
			all = true
		case !leftBefore:
			return false
		}
	}

	return all
}

// limitAppliesToListedMember reports whether a limit applies to a member that the brokers list. It may have had no
// delivery in the log.
func limitAppliesToListedMember(v *ledger.View, l *limitlog.Limit, listed *sharelag.Member) bool {
	if l.CoversGroup() || l.NamesMember(listed.ID) {
		return true
	}
	return slices.ContainsFunc(v.ByGroup[l.Group], func(m *ledger.Member) bool {
		return m.ID == listed.ID && v.LimitApplies(l, m, ledger.SpanOfLimit(l))
	})
}

// dropFindingsExplainedByLimits removes the findings about a backlog that limits explain. The finding Limited has its
// lag.
func (b *backlog) dropFindingsExplainedByLimits(
	v *ledger.View,
	a explainedCheck,
	all []Finding,
) (explainedCheck, []Finding) {
	explained := func(f Finding) bool {
		_, transaction := f.Causes[CauseOpenTransaction]
		_, silent := f.Causes[CauseProxySilent]
		return !transaction && !silent && b.isExplainedByLimits(v, f.Partition)
	}
	if slices.ContainsFunc(all, explained) {
		a = checkInconclusive("ackproxy has paused or limited the deliveries within the last minute. " +
			"Look again in a minute.")
	}

	all = slices.DeleteFunc(all, explained)
	isActive := func(l *limitlog.Limit) bool { return l.State == limitlog.Active }
	for i := range all {
		if _, slow := all[i].Causes[CauseTooSlow]; slow &&
			slices.ContainsFunc(v.LimitsByGroup[all[i].Group], isActive) {
			all[i].addEvidence("ackproxy is limiting the group's deliveries, which may be the cause. See LIMITED.")
			all[i].EffectOf = Limited
		}
	}
	return a, all
}
