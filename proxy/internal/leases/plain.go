package leases

import (
	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/policy"
)

// HeldPlain is Held for a plain request. It sets x.Held. Call SettlePlain once the request is answered.
func (m *Member) HeldPlain(x *plain.Exchange) {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()
	m = m.current()
	if !m.hasHoldings() {
		return
	}
	m.heard = x.Received
	for i := range x.Partitions {
		p := &x.Partitions[i]
		h := m.find(p.PartitionID)
		if h == nil || len(h.spans) == 0 {
			continue
		}
		h.asked++
		x.Held = extend(x.Held)
		h.held(&x.Held[len(x.Held)-1], p.Ranges[0].First, p.Ranges[len(p.Ranges)-1].Last, x.Received)
	}
}

// SettlePlain is Settle for a plain request.
func (m *Member) SettlePlain(x *plain.Exchange) {
	reply := &x.Reply
	c := m.connection
	c.mu.Lock()
	defer c.unlock()
	m = m.current()
	if !m.hasHoldings() {
		return
	}
	m.answered(x.Held)
	if reply.State != policy.Answered || reply.ErrorCode != 0 {
		return
	}
	mark := m.applied(reply.Partitions, x.Received)
	if len(x.Held) == 0 {
		return
	}
	for i := range x.Partitions {
		p := &x.Partitions[i]
		h := m.find(p.PartitionID)
		if h == nil || h.mark != mark {
			continue
		}
		var memory [usualRanges]offsets
		ranges := memory[:0]
		for _, r := range p.Ranges {
			ranges = appendTaken(ranges, offsets{r.First, r.Last, r.Type})
		}
		h.takenOffsets(ranges, x.Received, 0)
	}
}
