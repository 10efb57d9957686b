package findings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file finds the times in which proxies could not connect to brokers, and work stood still.

// outage is what the lines of one proxy say about one of them.
type outage struct {
	from, to int64  // to is 0 until a line has the end
	broker   string // its address; empty if the proxy reached none
}

// noteOutage applies the line about the start or the end of an outage. Both have its start, so their order does not matter.
func (s *stream) noteOutage(e *story.Event) {
	const mostOutages = 64
	told := outage{from: e.Control.From.UnixMicro()}
	if e.Control.Reason != event.ReasonAllBrokers {
		told.broker = strings.Clone(e.Control.Detail)
	}
	i := slices.IndexFunc(s.outages, func(o outage) bool { return o.from == told.from && o.broker == told.broker })
	if i < 0 {
		s.outages = append(s.outages[max(len(s.outages)+1-mostOutages, 0):], told)
		i = len(s.outages) - 1
	}
	if e.Control.Kind == event.KindReachable {
		s.outages[i].to = e.At().UnixMicro()
	}
}

// sharedOutage sums up outages that overlap.
type sharedOutage struct {
	span
	proxies, brokers map[string]bool // brokers has the empty address if a proxy reached none
	withoutAny       int64           // the longest time in which a proxy reached none
}

// outagesOf returns the outages of the proxies that have served a topic, oldest first.
func (v *view) outagesOf(t *topic) (joined []sharedOutage) {
	origins := map[*stream]bool{}
	for _, s := range v.series[t] {
		origins[s.member.origin] = true
	}
	var all []sharedOutage
	for s := range origins {
		for _, o := range s.outages {
			during := span{o.from, o.to, false}
			if o.to == 0 && v.hasEnded(s) {
				during.to = s.last
			} else if o.to == 0 {
				during = span{o.from, v.now, true}
			}
			one := sharedOutage{span: during, proxies: map[string]bool{coverage.ProxyOf(s.id): true}, brokers: map[string]bool{o.broker: true}}
			if o.broker == "" {
				one.withoutAny = during.length()
			}
			if during.to > v.from {
				all = append(all, one)
			}
		}
	}
	slices.SortFunc(all, func(a, b sharedOutage) int { return cmp.Compare(a.from, b.from) })
	for _, o := range all {
		if len(joined) == 0 || !joined[len(joined)-1].overlaps(o.span) {
			joined = append(joined, o)
			continue
		}
		last := &joined[len(joined)-1]
		last.span = span{last.from, max(last.to, o.to), last.ongoing || o.ongoing}
		last.withoutAny = max(last.withoutAny, o.withoutAny)
		maps.Copy(last.proxies, o.proxies)
		maps.Copy(last.brokers, o.brokers)
	}
	return joined
}

// holdsUp reports whether an outage has stopped work. Brokers that restart in turn hand their partitions over first, and
// open connections outlive a failure of DNS, so an outage alone is no harm.
func (v *view) holdsUp(t *topic, o *sharedOutage) bool {
	stalled, _ := v.longestStall(t, o.span)
	return stalled != nil || o.brokers[""] && !v.deliversDuring(t, o)
}

// harmlessOutages returns a note if proxies have had outages, and none is a finding. The broker may still be down.
func (v *view) harmlessOutages() []string {
	proxies, brokers := map[string]bool{}, map[string]bool{}
	var latest int64
	for _, t := range v.topics() {
		for _, o := range v.outagesOf(t) {
			if v.holdsUp(t, &o) {
				return nil
			}
			maps.Copy(proxies, o.proxies)
			maps.Copy(brokers, o.brokers)
			latest = max(latest, o.from)
		}
	}
	if latest == 0 {
		return nil
	}
	whom := "any broker"
	if !brokers[""] {
		whom = few(names(brokers))
	}
	return []string{fmt.Sprintf("%s failed to connect to %s. The latest failure began %s before the end of this report. No long pause of the work shows.",
		few(names(proxies)), whom, duration(v.now-latest))}
}

// unreachable returns a finding for each outage that has held up a topic.
func (v *view) unreachable(t *topic) (found []Finding) {
	for _, o := range v.outagesOf(t) {
		if !v.holdsUp(t, &o) {
			continue
		}
		stalled, pause := v.longestStall(t, o.span)
		f := brokerFinding(t, CauseUnreachable, 0, o.span)
		who, whom := few(names(o.proxies)), "any broker"
		if !o.brokers[""] {
			whom = few(names(o.brokers))
			f.Basis = Inferred
			f.span = pause
		}
		outlasts := stalled != nil && !o.ongoing && pause.to >= v.now && v.now-o.to >= lasting
		if outlasts {
			f.span.to = max(o.to, f.span.from)
		}
		f.Text = fmt.Sprintf("The members of %s %s not reach %s.", name(t.title()), f.span.tense("can", "could"), whom)
		f.Evidence = []string{fmt.Sprintf("%s could not connect for up to %s.", who, duration(o.to-o.from))}
		if 0 < o.withoutAny && o.withoutAny+lasting < o.length() {
			f.Evidence = append(f.Evidence, fmt.Sprintf("That concerned all brokers for up to %s, and otherwise single ones.", duration(o.withoutAny)))
		}
		if stalled != nil {
			f.Evidence = append(f.Evidence, fmt.Sprintf("Partition %d had no delivery for %s.", stalled.index, duration(pause.to-pause.from)))
		}
		if outlasts {
			f.Evidence = append(f.Evidence, fmt.Sprintf("It still has none, although the outage ended %s ago.", duration(v.now-o.to)))
			f.Advice = "Clients can need two minutes to return. If records wait after that, look at the members of that partition."
		}
		found = append(found, f)
	}
	return found
}

// waitsForDeadBroker returns a finding if records wait in a partition whose last ones came from a broker that is down. A
// proxy logs no outage while its clients still wait on their open connections.
func (v *view) waitsForDeadBroker(t *topic) []Finding {
	if v.groupOf(t) == nil {
		return nil
	}
	for _, c := range v.accounts[t] {
		p := v.presentPauseOf(c.partition)
		if p == nil || p.length() > longestPause || !c.broker.HasLag() || *c.broker.Lag == 0 {
			continue
		}
		last := p.before.lastAck
		if last.member == nil || last.member.closedAt >= p.from || !slices.Contains(v.Brokers.Replication[t.name].Down, last.broker) {
			continue
		}
		f := brokerFinding(t, CauseUnreachable, *c.broker.Lag, span{p.from, v.now, true})
		f.Basis = Inferred
		f.Text = fmt.Sprintf("The members of %s wait for broker %d, which is down.", name(t.title()), last.broker)
		f.Evidence = []string{fmt.Sprintf("Broker %d led partition %d, which has had no delivery for %s.", last.broker, c.index, duration(p.length()))}
		f.Advice = "Clients can need two minutes to find the new leader. " + brokerAdvice
		return []Finding{f}
	}
	return nil
}

// names returns the keys of a set for a sentence.
func names(set map[string]bool) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(set)) {
		all = append(all, name(key))
	}
	return all
}

// deliversDuring reports whether all proxies of an outage have delivered records in its middle. Its ends are not exact.
func (v *view) deliversDuring(t *topic, o *sharedOutage) bool {
	idle := maps.Clone(o.proxies)
	for _, s := range v.series[t] {
		if (&work{cells: s.cells}).since(o.from+lasting/2, o.to-lasting/2-t.width).Delivered > 0 {
			delete(idle, s.member.client.proxy)
		}
	}
	return len(idle) == 0
}

// precedes reports whether a member had given up a partition before an outage, as when it has moved to another pod.
func (p *pause) precedes(outage span) bool {
	const longestWait = 150 * second // of a client on a dead connection, before it dials again
	if p.before == nil {
		return false
	}
	m := p.before.lastMember
	closed := p.from <= m.closedAt && m.closedAt < min(p.from+shortestPause, outage.from-lasting)
	wentOn := min(m.lastAnswer, outage.from) > p.from+longestWait
	return closed || wentOn
}

// longestStall returns the longest pause around an outage that has no other known cause.
func (v *view) longestStall(t *topic, during span) (stalled *partition, longest span) {
	for _, p := range v.pausesAround(t, during) {
		if p.length() > longest.length() && !v.markerExplains(p) && !p.precedes(during) {
			stalled, longest = p.partition, p.span
		}
	}
	return stalled, longest
}
