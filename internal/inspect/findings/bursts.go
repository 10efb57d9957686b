package findings

import (
	"hash/maphash"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// This file keeps the times in which a partition had deliveries. The cells cannot tell those, because their intervals
// grow with the log, and they begin with the period.

// shortestPause is above what a restart of a proxy, a member or a broker takes.
const shortestPause = 10 * second

// burst is a run of deliveries from a partition without a pause. A queue that always flows has only one.
type burst struct {
	from, to            int64
	deliveries, records int64
	firstSize           int64    // records in its first delivery
	opening             [8]int32 // records in each of its first seconds, as the clock counts them
	lowest, highest     int64    // offsets
	lastMember          *member
	// firstAck is that of its earliest delivery that has one, and ackBefore is the one before it from the same member.
	firstAck, ackBefore sessionAck
	lastAck             sessionAck
}

// sessionAck is an acknowledgement, with its place in a share session. The zero value is none.
type sessionAck struct {
	member        *member
	acquired, at  int64
	connection    uint64 // a hash, which saves a copy for each line
	broker, epoch int32
	took          int64 // until the answer, which waits for records if it is that of a fetch
	failed        bool  // by a fault of the broker
}

var hashSeed = maphash.MakeSeed()

// join adds a burst that does not begin earlier.
func (b *burst) join(later *burst) {
	if later.from == b.from {
		b.firstSize += later.firstSize
	}
	shift := later.from/second - b.from/second
	for i := shift; i < int64(len(b.opening)); i++ {
		b.opening[i] += later.opening[i-shift]
	}
	if later.to >= b.to {
		b.to = later.to
		b.lastMember = later.lastMember
	}
	if later.lastAck.at > b.lastAck.at {
		b.lastAck = later.lastAck
	}
	b.deliveries += later.deliveries
	b.records += later.records
	b.lowest = min(b.lowest, later.lowest)
	b.highest = max(b.highest, later.highest)
}

// burstsUpTo counts the bursts that have begun by a time.
func (p *partition) burstsUpTo(at int64) int {
	return sort.Search(len(p.bursts), func(i int) bool { return p.bursts[i].from > at })
}

// addToBursts adds a delivery. They may come in any order.
func (a *Analyzer) addToBursts(b *batch, d *part) {
	p := d.partition
	one := burst{
		from: b.acquired, to: b.acquired, lowest: d.first, highest: d.last, lastMember: b.member,
		deliveries: 1, records: d.size(), firstSize: d.size(),
	}
	one.opening[0] = int32(d.size())
	i := p.burstsUpTo(one.from) - 1
	if i >= 0 && p.bursts[i].to == one.from { // another range of the same answer
		one.deliveries = 0
	}
	if i >= 0 && one.from-p.bursts[i].to < shortestPause {
		p.bursts[i].join(&one)
	} else {
		i++
		p.bursts = slices.Insert(p.bursts, i, one)
		a.used.bursts++
	}
	if i+1 < len(p.bursts) && p.bursts[i+1].from-p.bursts[i].to < shortestPause {
		p.bursts[i].join(&p.bursts[i+1])
		p.bursts = slices.Delete(p.bursts, i+1, i+2)
		a.used.bursts--
	}
}

// noteSession notes where in its session a member has acknowledged records that it held.
func (p *partition) noteSession(e *story.Event, m *member) {
	if len(e.Ack.Delivery) == 0 || e.Request.SessionEpoch == nil || e.Target.BrokerID == nil || m.id == others {
		return
	}
	ack := sessionAck{
		member: m, acquired: e.Ack.Delivery[0].Acquired.UnixMicro(), at: e.At().UnixMicro(),
		connection: maphash.String(hashSeed, e.Request.Connection), broker: *e.Target.BrokerID, epoch: *e.Request.SessionEpoch,
		failed: brokerFailed(e),
	}
	if e.Time.Reply != nil {
		ack.took = e.Time.Reply.UnixMicro() - ack.at
	}
	previous := m.latestAcks[p]
	m.latestAcks[p] = ack
	if previous.at > ack.at {
		previous = sessionAck{}
	}
	i := p.burstsUpTo(ack.acquired) - 1
	if i < 0 {
		return
	}
	b := &p.bursts[i]
	if ack.at > b.lastAck.at {
		b.lastAck = ack
	}
	if b.firstAck.member == nil || ack.acquired < b.firstAck.acquired {
		b.firstAck = ack
		b.ackBefore = previous
	}
	// If the newest file comes first, the acknowledgement before a pause is read after the one that ends it.
	if i+1 < len(p.bursts) {
		p.bursts[i+1].offerAckBefore(&ack)
	}
}

// offerAckBefore keeps an acknowledgement if it is closer to the first. It compares ids, because each connection of a
// member can lead to another replica of a gateway.
func (b *burst) offerAckBefore(ack *sessionAck) {
	if b.ackBefore.at < ack.at && ack.at < b.firstAck.at && ack.member.id == b.firstAck.member.id {
		b.ackBefore = *ack
	}
}

// forgetShortPauses joins bursts across the shorter half of the pauses.
func (p *partition) forgetShortPauses() {
	var lengths []int64
	for i := 1; i < len(p.bursts); i++ {
		lengths = append(lengths, p.bursts[i].from-p.bursts[i-1].to)
	}
	slices.Sort(lengths)
	median := lengths[(len(lengths)-1)/2]
	p.usualPause = max(p.usualPause, median)
	kept := []burst{p.bursts[0]}
	for _, b := range p.bursts[1:] {
		if last := &kept[len(kept)-1]; b.from-last.to <= median {
			last.join(&b)
		} else {
			kept = append(kept, b)
		}
	}
	p.bursts = kept
}
