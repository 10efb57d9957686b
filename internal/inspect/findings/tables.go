package findings

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// tables returns a report with only its pods and members, and the rows of its topics without their answers.
func (v *view) tables() (*Report, map[*topic]*Topic) {
	r := &Report{From: timeOf(v.begin), To: timeOf(v.now), Lines: v.lines, Proxies: []string{}, Topics: []Topic{}, Pods: []Pod{}, Members: []Member{}}
	if v.begin > 0 && v.begin < v.from {
		r.From = timeOf(v.from)
	}
	for _, s := range v.streams {
		if s.lines > 0 {
			r.Proxies = append(r.Proxies, coverage.ProxyOf(s.id))
		}
	}
	slices.Sort(r.Proxies)
	r.Proxies = slices.Compact(r.Proxies)

	topics := map[*topic]*Topic{}
	row := func(t *topic) *Topic {
		if topics[t] == nil {
			topics[t] = topicRow(t)
			topics[t].Timeline = v.timeline(t)
			topics[t].Deleted = v.deleted[t]
		}
		return topics[t]
	}
	members := map[*member]*Member{}
	for p, all := range v.held {
		for _, h := range all {
			m := h.batch.member
			if h.until == 0 && v.shows(p.topic) {
				if members[m] == nil {
					members[m] = v.memberRow(m)
				}
				members[m].Held += h.size
				if since := timeOf(h.batch.acquired); members[m].HeldSince.IsZero() || since.Before(members[m].HeldSince) {
					members[m].HeldSince = since
				}
				row(p.topic).Held += h.size
			}
		}
	}
	var previous *client
	for _, m := range v.ordered {
		for _, s := range m.series {
			if !v.shows(s.topic) || len(s.cells) == 0 {
				continue
			}
			if members[m] == nil {
				members[m] = v.memberRow(m)
			}
			sum := s.sum()
			members[m].Counts.add(&sum.Counts)
			row(s.topic).Counts.add(&sum.Counts)
		}
		if members[m] == nil {
			continue
		}
		r.Members = append(r.Members, *members[m])
		if m.client != previous {
			total := m.client.periods.sum()
			r.Pods = append(r.Pods, Pod{Group: m.group, Proxy: m.client.proxy, ClientID: m.client.id, Hold: total.holds.summary()})
			previous = m.client
		}
		pod := &r.Pods[len(r.Pods)-1]
		pod.Members++
		pod.Counts.add(&members[m].Counts)
	}
	for key, t := range v.sums {
		switch key.kind {
		case Repeated:
			row(key.topic).Repeated += t.records
		case Lost:
			row(key.topic).Lost += t.records
		case givenUp:
			row(key.topic).GivenUp += t.records
		}
	}
	for t, accounts := range v.accounts {
		if topics[t] != nil || t.blind || v.groupOf(t) != nil {
			row(t).addAccounts(accounts)
		}
	}
	return r, topics
}

func topicRow(t *topic) *Topic {
	total := t.periods.sum()
	return &Topic{
		Group: t.group.name, Topic: t.title(), LockMs: t.lock / 1000, DeadLettered: max(total.letters, 0),
		Hold: total.holds.summary(), AcceptedAtDelivery: append([]int64{}, total.accepted...), Policies: t.policyCounts(),
	}
}

// isGone reports whether a member has left, or its proxy has ended.
func (v *view) isGone(m *member) bool {
	// The lines about its last records can follow the close by a moment.
	const afterClose = 1_000_000
	return v.hasEnded(m.origin) || max(m.closedAt, m.leftAt)+afterClose >= m.lastSeen
}

// isUnlisted reports whether the brokers list other members of a group, and no longer this one. A member that is killed
// while it holds nothing leaves no line.
func (v *view) isUnlisted(m *member) bool {
	if v.Brokers == nil || v.asked < m.lastSeen || m.id == others {
		return false
	}
	g := v.Brokers.Groups[m.group]
	return g != nil && len(g.Members) > 0 && !slices.ContainsFunc(g.Members, func(listed sharelag.Member) bool { return listed.ID == m.id })
}

func (v *view) memberRow(m *member) *Member {
	return &Member{
		Group: m.group, Proxy: m.client.proxy, ClientID: m.client.id, MemberID: m.id, Principal: m.principal, Host: m.host,
		FirstSeen: timeOf(m.firstSeen), LastSeen: timeOf(m.lastSeen), Gone: v.isGone(m),
	}
}

// addAccounts adds to the row of a topic what is kept for each partition.
func (row *Topic) addAccounts(accounts []*account) {
	var lag int64
	known, unknown := false, false
	for _, c := range accounts {
		row.Balance.add(&c.balance)
		if at := timeOf(c.lastDelivery); at.After(row.LastDelivery) {
			row.LastDelivery = at
		}
		if c.broker != nil && c.broker.Lag != nil {
			lag += *c.broker.Lag
			known = true
		} else if c.lastDelivery > 0 {
			unknown = true
		}
	}
	if known && !unknown {
		row.Lag = &lag
	}
}

// notes returns what a reader should know, although it may be normal.
func (v *view) notes() []string {
	notes := append([]string{}, v.harmlessOutages()...)
	notes = append(notes, v.settledRenewNotes()...)
	notes = append(notes, v.pauseNotes()...)
	for _, t := range v.topics() {
		notes = append(notes, v.skipped(t)...)
		notes = append(notes, t.policyNotes()...)
		if rise := v.smallRise(t); rise != "" {
			notes = append(notes, fmt.Sprintf("%s in group %s: %s", name(t.title()), name(t.group.name), rise))
		}
		if undecided := t.total.sum().undecided; undecided > 0 {
			notes = append(notes, fmt.Sprintf("A policy has failed to decide about %s of %s in group %s, so its on_failure applied. With respond or close, ackproxy then pauses the deliveries. The proxy's log says which policy, and why.",
				count(undecided, "acknowledgement"), name(t.title()), name(t.group.name)))
		}
		var late int64
		for _, c := range v.accounts[t] {
			late += c.lateLetters
		}
		if late > 0 {
			notes = append(notes, fmt.Sprintf("%s of %s in group %s got a dead letter although a member had finished the work and accepted late. A redrive runs that work again.",
				count(late, "record"), name(t.title()), name(t.group.name)))
		}
	}
	isSlow := func(group string) bool {
		return slices.ContainsFunc(v.found, func(f Finding) bool { return f.Group == group && f.Kind == Slow })
	}
	if groups := slices.DeleteFunc(slices.Sorted(maps.Keys(v.harmless)), isSlow); len(groups) > 0 {
		evidence := v.harmless[groups[0]]
		for i := range groups {
			groups[i] = name(groups[i])
		}
		notes = append(notes, fmt.Sprintf("Hold times differ between pods or periods in %s, at no cost that shows. A client may wait for a fetch before it acknowledges. %s", few(groups), evidence))
	}
	notes = append(notes, v.claimedGaps()...)
	if unseen := v.unseenDeliveries(); unseen > 0 {
		notes = append(notes, fmt.Sprintf("%s %s redelivered after a delivery that is not in these logs, so the cause is unknown. A proxy's log may be missing, or a broker answered a member that had just left.",
			count(unseen, "record"), verb(unseen, "was", "were")))
	}
	return notes
}

// unseenDeliveries counts the records that lack a delivery from the time that the log covers. First deliveries ascend, so
// those are the records behind one whose first delivery is there.
func (v *view) unseenDeliveries() (records int64) {
	if v.options.Window > 0 { // a history has no time
		return 0
	}
	for _, p := range v.partitions {
		covered := false
		for r := range p.history.All() {
			if covered && !r.Value.complete() && r.Value.early < r.Value.highest && v.shows(p.topic) {
				records += r.Size()
			}
			covered = covered || r.Value.has(1)
		}
	}
	return records
}
