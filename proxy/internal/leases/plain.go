package leases

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/plain"
	"github.com/ackproxy/ackproxy/policy"
)

// HeldPlain is Held for a plain request. It sets x.Held. Call SettlePlain once the request is answered.
func (m *Member) HeldPlain(x *plain.Exchange) {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()
	m = m.current()
	if len(m.holdings) == 0 {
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
	if len(m.holdings) == 0 {
		return
	}
	m.answered(x.Held)
	if reply.State != policy.Answered || reply.ErrorCode != 0 {
		return
	}
	mark := m.applied(reply.Partitions, reply.Received)
	if len(x.Held) == 0 {
		return
	}
	for i := range x.Partitions {
		p := &x.Partitions[i]
		if h := m.find(p.PartitionID); h != nil && h.mark == mark {
			h.end(p.Ranges, x.Received)
		}
	}
}

// end is taken for acknowledgements that all end a lease.
func (h *holding) end(ranges []plain.Range, received time.Time) {
	var memory [8]offsets
	joined := memory[:0]
	for _, r := range ranges {
		if last := len(joined) - 1; last >= 0 && joined[last].last+1 == r.First {
			joined[last].last = r.Last
		} else {
			joined = append(joined, offsets{first: r.First, last: r.Last})
		}
	}
	h.changeOffsets(joined, func(s *span, _ offsets) bool { return s.acquired.After(received) })
}
