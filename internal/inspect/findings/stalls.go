package findings

import (
	"fmt"
	"slices"
	"sort"
)

// This file tells a stall, in which records wait, from a pause of the producers. Empty fetches have no lines, but each
// raises the epoch of its session. So the acknowledgements around a pause show what the member did in it.

// pauseReason is what the log shows of the members during a pause.
type pauseReason uint8

// Later reasons say more about the cause. Those from reconnected on point to the brokers or the network.
const (
	unexplained pauseReason = iota
	keptFetching
	memberClosed
	noFetch
	memberBusy
	memberLost
	proxyLost
	reconnected
	notConfirmed
	leaderMoved
)

// fewRequests is how many can be under way at the ends of a stall. It stays below what the member sends if it idles for a time.
func (p *pause) fewRequests(idle int64) int32 {
	m := p.after.firstAck.member
	interval := max(m.library.idleFetchInterval(len(m.routes)), p.after.ackBefore.took)
	underWay := 4 + min(p.length()/(10*second), 10)
	return int32(min(underWay, idle/(interval+interval/5)))
}

// endsWithNewSession reports whether records were there as soon as a member had opened its session.
func (p *pause) endsWithNewSession() bool {
	return 0 < p.after.firstAck.epoch && p.after.firstAck.epoch <= max(p.fewRequests(p.length()/3), 2)
}

func (p *pause) explain() pauseReason {
	if p.before == nil || p.after.firstAck.member == nil {
		return unexplained
	}
	last, earlier, first := p.before.lastMember, p.after.ackBefore, p.after.firstAck
	middle := p.from + p.length()/2
	newSession := p.endsWithNewSession()
	sameMember := last.id == first.member.id
	returns := earlier.member != nil && p.from-minute < earlier.at
	sameConnection := earlier.member == first.member && earlier.connection == first.connection
	switch {
	case returns && earlier.broker != first.broker && p.length() <= longestPause:
		return leaderMoved
	case sameMember && newSession && (last.origin.last < middle || last.origin.stopped && last.origin.last < p.to): // a drain delivers nothing
		return proxyLost
	case p.from <= last.closedAt && last.closedAt < p.to+shortestPause && !returns:
		return memberClosed
	case !returns && !sameMember && (newSession || last.lastAnswer < middle):
		return memberLost
	case !returns:
		return unexplained
	case earlier.at > middle:
		return memberBusy
	case earlier.failed, earlier.took >= max(shortestPause, p.length()/4):
		return notConfirmed
	case !sameConnection && newSession:
		return reconnected
	case !sameConnection, first.epoch <= earlier.epoch:
		return unexplained
	case first.epoch-earlier.epoch <= p.fewRequests(p.length()):
		return noFetch
	}
	return keptFetching
}

func (p *pause) mayBeRoutine() bool { return p.before != nil && p.after != nil && p.reason < proxyLost }

// isStall reports whether records have waited in a pause, and not by anybody's choice.
func (p *pause) isStall() bool {
	const requestTimeout = 30 * second // the usual one, which also limits a long poll
	switch {
	case p.skips, p.reason <= memberClosed:
		return false
	case p.reason == memberBusy:
		return p.backlog && p.isRare() && p.length() >= lasting
	case p.reason == leaderMoved && p.isRare() && p.length() <= requestTimeout:
		return true // a pause of the producers would hardly fit a change of leader so closely
	case p.reason == noFetch, p.reason == notConfirmed:
		return p.backlog || p.length() > requestTimeout && p.isRare()
	}
	return p.backlog || p.endsWithNewSession()
}

const proxyAdvice = "Look at why that proxy was down. If its host vanishes, clients wait for their own time-outs."

// describe returns a sentence about the reason, and one about where to look.
func (p *pause) describe() (evidence, advice string) {
	if p.reason == unexplained {
		return "The log does not show why.", ""
	}
	last, earlier, first := p.before.lastMember.client, p.after.ackBefore, p.after.firstAck
	who := first.member.client.title()
	switch p.reason {
	case keptFetching:
		return who + " kept fetching, so the producers may have paused.", ""
	case memberClosed:
		return last.title() + " had closed its session.", ""
	case noFetch:
		return who + " completed almost no fetch meanwhile.", "Look at the brokers and the network to them, and at whether the member had stopped polling."
	case memberBusy:
		return who + " held records meanwhile.", "Look at what the member waited for: its own work, or another broker."
	case memberLost:
		if origin := p.before.lastMember.origin; origin.killed && origin.last < p.to {
			return fmt.Sprintf("The proxy %s was killed, and a member on %s took over.", name(last.proxy), name(first.member.client.proxy)), proxyAdvice
		}
		return fmt.Sprintf("%s fell silent without closing its session, and a member on %s took over.", last.title(), name(first.member.client.proxy)),
			"Look at why that member or its proxy crashed, hung or was cut off."
	case proxyLost:
		return fmt.Sprintf("A member had lost its proxy %s, and got records as soon as it had connected to %s.", name(last.proxy), name(first.member.client.proxy)), proxyAdvice
	case reconnected:
		return fmt.Sprintf("%s got records as soon as it had a new connection to broker %d.", who, first.broker),
			"Look at that broker and the network to it, such as a NAT or a load balancer. A member that was frozen reconnects, too."
	case notConfirmed:
		return fmt.Sprintf("Broker %d did not confirm the last acknowledgement of %s in time.", earlier.broker, who), brokerAdvice
	}
	return fmt.Sprintf("Partition %d moved from broker %d to broker %d meanwhile.", p.partition.index, earlier.broker, first.broker), brokerAdvice
}

// topicStall sums up the pauses of a topic that overlap, and in which records have waited.
type topicStall struct {
	span
	clearest   pause
	longest    int64
	partitions map[int32]bool
}

func (v *view) stallsOf(t *topic) (all []topicStall) {
	for _, p := range v.pauses[t] {
		if !p.isStall() || v.markerExplains(p) {
			continue
		}
		if len(all) == 0 || !all[len(all)-1].overlaps(p.span) {
			all = append(all, topicStall{span: p.span, partitions: map[int32]bool{}})
		}
		s := &all[len(all)-1]
		s.to = max(s.to, p.to)
		s.longest = max(s.longest, p.length())
		s.partitions[p.partition.index] = true
		if p.reason > s.clearest.reason {
			s.clearest = p
		}
	}
	return all
}

func (s *topicStall) finding(t *topic) Finding {
	evidence, advice := s.clearest.describe()
	f := Finding{
		Group: t.group.name, Topic: t.title(), Basis: Inferred, Causes: map[Cause]int64{CauseStalled: 0}, span: s.span, closed: true,
		Text:     fmt.Sprintf("%s of %s stalled for up to %s.", count(int64(len(s.partitions)), "partition"), name(t.title()), duration(s.longest)),
		Evidence: []string{evidence}, Advice: advice,
	}
	if len(s.partitions) == 1 {
		f.Partition = new(s.clearest.partition.index)
		f.Text = fmt.Sprintf("Partition %d of %s stalled for %s.", *f.Partition, name(t.title()), duration(s.longest))
	}
	return f
}

// brokerStalls returns the stalls that point to the brokers or the network, beyond the known faults of those.
func (v *view) brokerStalls(t *topic, known []Finding) (found []Finding) {
	for _, s := range v.stallsOf(t) {
		if slices.ContainsFunc(known, s.isCoveredBy) {
			continue
		}
		f := s.finding(t)
		// franz-go also closes the connections of a member that hangs.
		mayHaveHung := s.clearest.reason == reconnected && t.work().between(s.from, s.to).Expired > 0
		if s.clearest.reason >= reconnected && !mayHaveHung {
			found = append(found, f)
		} else if other := v.brokerStallBeside(&s); other != nil {
			evidence, advice := other.describe()
			f.Evidence = append(f.Evidence, fmt.Sprintf("Group %s stalled at the same time. %s", name(other.partition.topic.group.name), evidence))
			f.Advice = advice
			found = append(found, f)
		}
	}
	return found
}

// brokerStallBeside returns a stall that a broker has caused, and that began with one whose member only waited.
func (v *view) brokerStallBeside(s *topicStall) *pause {
	const margin = 3 * second
	lostWithProxy := s.clearest.reason == memberLost && s.clearest.before.lastMember.origin.last < s.to-margin
	if lostWithProxy || s.clearest.reason == proxyLost {
		return nil
	}
	i := sort.Search(len(v.stalledByBrokers), func(i int) bool { return v.stalledByBrokers[i].from > s.from-margin })
	if i == len(v.stalledByBrokers) || v.stalledByBrokers[i].from > s.from+margin {
		return nil
	}
	return &v.stalledByBrokers[i]
}

// isCoveredBy reports whether a finding is about much of the same time.
func (s span) isCoveredBy(f Finding) bool {
	end := min(s.to, f.span.to)
	if f.span.ongoing {
		end = s.to
	}
	return f.span.from > 0 && end-max(s.from, f.span.from) >= s.length()/3
}

// hasCause reports whether an earlier rule has found what was wrong with a topic in much of a time.
func (v *view) hasCause(t *topic, during span) bool {
	return slices.ContainsFunc(v.found, func(f Finding) bool {
		return f.isAbout(t.group.name, t.title()) && during.isCoveredBy(f) && slices.Contains(workCauses, f.Kind) && f.soleCause() != CauseDeadLetterTopic
	})
}

// otherStalls is the rule for the stalls that no finding explains.
func (v *view) otherStalls(t *topic) (found []Finding) {
	for _, s := range v.stallsOf(t) {
		if !v.hasCause(t, s.span) {
			f := s.finding(t)
			f.independent = true // what has stopped the work has also caused its redeliveries
			found = append(found, f)
		}
	}
	return found
}
