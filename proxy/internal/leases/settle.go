package leases

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// askedBuffer has room for the acknowledgements of a usual request.
type askedBuffer struct {
	partitions [8]policy.Decided
	pieces     [32]policy.Piece
}

var askedBuffers = sync.Pool{New: func() any { return new(askedBuffer) }}

// read returns what a request acknowledges. A request with too many pieces settles nothing, and its leases stay until
// their locks end.
func (b *askedBuffer) read(r *policy.Request) []policy.Decided {
	asked, _ := policy.AskedInto(r, b.partitions[:], b.pieces[:])
	return asked
}

// Settle notes what a broker's answer says about acknowledgements, and about the end of a share session. Records that
// were delivered after the request had passed are not affected.
//
// A TxnShareAcknowledge settles nothing, because it takes effect only when its transaction commits.
func (m *Member) Settle(o *policy.Outcome) {
	r := &o.Request
	succeeded := o.Reply.State == policy.Answered && o.Reply.ErrorCode == 0
	applied := o.Kind == policy.Acknowledgement && succeeded && r.Carrier != policy.TxnShareAcknowledge
	if !applied && len(r.Held) == 0 {
		return
	}
	var asked []policy.Decided
	if o.Decision != nil {
		asked = o.Decision.Partitions
	} else if applied && len(r.Held) > 0 {
		b := askedBuffers.Get().(*askedBuffer)
		defer askedBuffers.Put(b)
		asked = b.read(r)
	}
	c := m.connection
	c.mu.Lock()
	defer c.unlock()
	m = m.current()
	m.answered(r.Held)
	if !applied {
		return
	}
	if r.ClosesSession() { // the broker releases whatever this request does not acknowledge
		defer m.release(policy.SessionClosed, r.Received)
	}
	mark := m.applied(o.Reply.Partitions, r.Received)
	lock := time.Duration(o.Reply.LockTimeoutMs) * time.Millisecond
	for i := range asked {
		d := &asked[i]
		c.breathe(i + 1)
		h := m.find(policy.PartitionID{Topic: d.TopicID, Index: d.Index})
		if h != nil && h.mark == mark {
			h.noteSettled(d.Pieces, r.Received)
			h.taken(d.Pieces, r.Received, lock)
		} else if h != nil {
			h.noteRefused(d.Pieces, r.Received)
		}
	}
}

// noteRefused notes the acknowledgements that the broker has refused after their locks. The leases stay, for a dead letter.
func (h *holding) noteRefused(pieces []policy.Piece, received time.Time) {
	h.change(pieces, func(s *span, by offsets) bool {
		s.refused = s.refused || by.kind != policy.Renew && !s.locked(received)
		return true
	})
}

// Presume notes the acknowledgements of a request whose answer nobody reads. It assumes that the broker accepts all of
// them.
func (m *Member) Presume(r *policy.Request) {
	if r.Carrier == policy.TxnShareAcknowledge || !m.connection.Holds() {
		return
	}
	b := askedBuffers.Get().(*askedBuffer)
	defer askedBuffers.Put(b)
	asked := b.read(r)
	c := m.connection
	c.mu.Lock()
	defer c.unlock()
	m = m.current()
	if r.ClosesSession() {
		defer m.release(policy.SessionClosed, r.Received)
	}
	for i := range asked {
		c.breathe(i + 1)
		if h := m.find(policy.PartitionID{Topic: asked[i].TopicID, Index: asked[i].Index}); h != nil {
			h.taken(asked[i].Pieces, r.Received, 0)
		}
	}
}

// answered notes that a request with acknowledgements for held has been answered.
func (m *Member) answered(held []policy.Held) {
	for i := range held {
		m.connection.breathe(i + 1)
		if h := m.find(policy.PartitionID{Topic: held[i].TopicID, Index: held[i].Partition}); h != nil && h.asked > 0 {
			h.asked--
		}
	}
}

// applyAcceptedAcks ends or renews the leases whose acknowledgements the broker has accepted. receivedAt is when the proxy got the request. lockDuration is from the response; 0 means unchanged.
func (h *holding) taken(pieces []policy.Piece, received time.Time, lock time.Duration) {
	var memory [usualRanges]offsets
	ranges := memory[:0]
	for i := range pieces {
		p := &pieces[i]
		if p.Withheld {
			continue
		}
		last := len(ranges) - 1
		isAdjacent := last >= 0 && ranges[last].last+1 == p.First
		if isAdjacent && ranges[last].kind != policy.Renew && p.Forwarded != policy.Renew {
			ranges[last].last = p.Last // neighbours that both end a lease are one range
		} else {
			ranges = append(ranges, offsets{p.First, p.Last, p.Forwarded})
		}
	}
	h.changeOffsets(ranges, func(p *span, by offsets) bool {
		if p.acquired.After(received) {
			return true
		}
		if by.kind == policy.Renew {
			p.renew(received, lock)
			return true
		}
		return false
	})
}

// Forward notes which acknowledgements policies have forwarded. Until the broker has accepted them, a client may repeat
// them any number of times.
func (m *Member) Forward(d *policy.Decision) {
	c := m.connection
	c.mu.Lock()
	defer c.unlock()
	m = m.current()
	for i := range d.Partitions {
		p := &d.Partitions[i]
		c.breathe(i + 1)
		if h := m.find(policy.PartitionID{Topic: p.TopicID, Index: p.Index}); h != nil {
			h.change(p.Pieces, func(s *span, by offsets) bool { s.forwarded = by.kind; return true })
		}
	}
}

// applied marks the partitions whose acknowledgements the broker accepted, and returns the mark. It also notes which
// partitions the broker no longer leads.
func (m *Member) applied(rows []policy.PartitionResult, received time.Time) uint64 {
	c := m.connection
	c.marks++
	mark := c.marks
	for i := range rows {
		c.breathe(i + 1)
		p := &rows[i]
		switch h := m.find(policy.PartitionID{Topic: p.TopicID, Index: p.Partition}); {
		case h == nil:
		case p.ErrorCode == 0:
			h.mark = mark
		case notLeader(p.ErrorCode):
			h.voidAt(received)
		}
	}
	return mark
}

// release handles the end of the member's share session: the broker releases everything that it delivered before.
func (m *Member) release(why policy.LapseReason, before time.Time) {
	m.heard = m.connection.tracker.now()
	all := []policy.Piece{{First: 0, Last: 1<<63 - 1}}
	for _, h := range m.holdings {
		h.lapse(why, func(s *span) bool { return !s.lapsed && !s.acquired.After(before) })
		h.change(all, func(p *span, _ offsets) bool { return p.acquired.After(before) })
		h.setSettled(nil)
	}
}

// renew notes that a lock was renewed. The new lock lasts at least from the time when the proxy got the request.
func (s *span) renew(at time.Time, lock time.Duration) {
	if lock > 0 {
		s.lock = lock
	}
	if until := at.Add(s.lock); s.lock > 0 && until.After(s.until) {
		s.until = until
		s.lapsed = false
	}
}
