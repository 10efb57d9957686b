package findings

import (
	"fmt"
	"slices"
)

// This file finds members that hang, or have hung.

const (
	// hangLocks and hangAtLeast are how long a client must have been silent after a delivery, in locks and in time.
	hangLocks   = 5
	hangAtLeast = 30_000_000
	// hangPeerBatches is how many batches its peers must have finished since its lock expired.
	hangPeerBatches = 10
)

// hanging finds the clients that let their last lock expire and have done nothing since. One that
// hangs for good gets no more batches, so it never has enough of them for a comparison.
func (v *view) hanging(root *suspect, known map[*member]bool) (all []deviation) {
	type process struct {
		client *client
		host   string
	}
	stopped := map[*topic][]deviation{} // without a peer that works
	processes := map[process][]*member{}
	for _, m := range root.members {
		key := process{m.client, m.host}
		processes[key] = append(processes[key], m)
	}
	for _, m := range root.members {
		siblings := processes[process{m.client, m.host}]
		if known[m] || len(m.batches) == 0 {
			continue
		}
		last := m.batches[len(m.batches)-1]
		expired := slices.IndexFunc(last.parts, func(d part) bool { return d.is(countedExpiry) && !d.is(acked) && v.shows(d.partition.topic) })
		if expired < 0 || v.poisonedBatches[last] || v.deleted[last.parts[expired].partition.topic] {
			continue
		}
		d := &last.parts[expired]
		status := d.lease.Status()
		end := v.presentOf(d.partition.topic)
		if v.hasEnded(m.origin) {
			end = m.origin.last
		}
		if m.closedAt > last.acquired {
			end = min(end, m.closedAt)
		}
		longEnough := max(hangLocks*last.lock, hangAtLeast)
		if v.isGone(m) && v.isUnlisted(m) { // nothing tells when its process ended
			end = min(end, max(m.lastSeen, last.acquired+longEnough))
		}
		silence := end - last.acquired
		active := func(o *member) bool { return o.lastAnswer > status.Until }
		if end < v.from || silence < longEnough || slices.ContainsFunc(siblings, active) {
			continue
		}
		peers := d.partition.topic.work().since(status.Until, v.now)
		// If the others let locks expire as well, or take as long, this one is not special.
		peersGoOn := peers.batches >= hangPeerBatches && peers.samples[expiring].rate() < minExcess
		// Without peers, the records show it: a member that fetched would have received them again.
		recordsWait := peers.batches == 0 && !status.Last && !d.partition.history.At(d.first, d.first).Value.follows(d.count)
		if !peersGoOn && !recordsWait {
			continue
		}
		found := deviation{suspect: &suspect{members: siblings}, fault: expiring, silence: silence}
		found.own = sample{faulty: last.faults[expiring], first: last.acquired}
		found.span = span{last.acquired, end, true}
		found.peers.batches = peers.batches
		if peersGoOn {
			all = append(all, found)
		} else {
			stopped[d.partition.topic] = append(stopped[d.partition.topic], found)
		}
	}
	for t, hanging := range stopped {
		if hanging[0].suspect.members[0] == hanging[len(hanging)-1].suspect.members[0] {
			all = append(all, hanging...)
		} else {
			v.hangTogether[t] = hanging
		}
	}
	return all
}

// commonHang returns a finding if several pods hang, and none works. No single one is to blame then.
func (v *view) commonHang(t *topic) []Finding {
	f := Finding{Group: t.group.name, Topic: t.title(), Basis: Inferred}
	for _, d := range v.hangTogether[t] {
		present := slices.ContainsFunc(d.suspect.members, func(m *member) bool { return !v.isGone(m) })
		f.span = span{earliest(f.span.from, d.from), max(f.span.to, d.to), f.span.ongoing || present}
		f.Records += d.own.faulty
	}
	if f.Records == 0 || v.brokersExplain(t, f.span) || v.hasFound(t, f.span, Failing) {
		return nil
	}
	f.Text = fmt.Sprintf("Work on %s %s to hang.", name(t.title()), f.span.tense("fails: its members seem", "failed: its members seemed"))
	f.Evidence = []string{fmt.Sprintf("%s let a lock expire, and nothing was acknowledged since.", count(int64(len(v.hangTogether[t])), "member"))}
	f.Advice = "Take a thread dump, and look at what the members share, such as a database."
	return []Finding{f}
}

// pastHangs returns the times in which records waited after their locks had expired, and no member finished any.
func (v *view) pastHangs(t *topic) (found []Finding) {
	w := t.work()
	var expiredAt int64 // the end of the first interval with an expiry since the latest Accept
	for i := range w.cells {
		c := &w.cells[i]
		if c.Accepted == 0 {
			if c.Expired > 0 && expiredAt == 0 {
				expiredAt = c.start + w.width
			}
			continue
		}
		hang := span{from: expiredAt - w.width - t.lock, to: c.start}
		waited := expiredAt > 0 && c.start-expiredAt >= minute && w.between(c.start-lasting, c.start+lasting).Redelivered > 0
		expiredAt = 0
		if !waited || v.brokersExplain(t, hang) || v.hasFound(t, hang, Poison, Outlier, LockTooShort, Failing) {
			continue
		}
		f := Finding{Group: t.group.name, Topic: t.title(), Basis: Inferred, Records: w.between(hang.from, hang.to).Expired, span: hang}
		f.Text = fmt.Sprintf("Work on %s failed: nothing was accepted for %s.", name(t.title()), duration(hang.to-hang.from))
		f.Evidence = []string{fmt.Sprintf("The locks of %s expired meanwhile, so its members seemed to hang.", count(f.Records, "record"))}
		f.Advice = "Look at what the members share, such as a database."
		for _, s := range v.stallsOf(t) {
			if s.clearest.reason >= proxyLost && s.isCoveredBy(f) {
				evidence, _ := s.clearest.describe()
				f.Evidence = append(f.Evidence, evidence)
				f.Advice = "Look at the members' way to the brokers, and at what else they share, such as a database."
			}
		}
		found = append(found, f)
	}
	return found
}
