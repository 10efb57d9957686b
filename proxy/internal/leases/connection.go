package leases

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// Connection holds the leases of one client connection, for all members that use it.
type Connection struct {
	tracker *Tracker
	fetches atomic.Bool // the client has sent a ShareFetch over it

	// mu guards the rest, and the members with their partitions and blobs.
	mu      sync.Mutex
	members map[name]*Member // members that hold something
	marks   uint64           // counter; each call that marks partitions takes the next number
	lapses  []policy.Lapse   // reports to send when the lock is released
	ended   bool
	served  []*Member // of other connections, for which this one has carried requests; each change makes a new list
}

// name identifies a member.
type name struct{ group, id string }

// Connection starts tracking a connection. The caller must call End.
func (t *Tracker) Connection() *Connection { return &Connection{tracker: t} }

// unlock releases the lock, then reports the leases that have lapsed. It must not call observers while it holds the
// lock.
func (c *Connection) unlock() {
	lapses := c.lapses
	c.lapses = nil
	c.mu.Unlock()
	for i := range lapses {
		c.tracker.lapsed(&lapses[i])
	}
}

// breathe releases the lock briefly after every 256 partitions, because a request may name a million of them.
func (c *Connection) breathe(looked int) {
	if looked%256 == 0 {
		c.mu.Unlock()
		c.mu.Lock()
	}
}

// visit calls f for the leases of each partition, with the lock.
func (c *Connection) visit(f func(*holding)) {
	c.mu.Lock()
	defer c.unlock()
	for _, m := range c.members {
		for _, h := range m.holdings {
			f(h)
		}
	}
}

// Member returns the state of a member. It returns nil if a name is null or too long to keep.
func (c *Connection) Member(group, member []byte) *Member {
	if group == nil || member == nil || len(group)+len(member) > maxKey {
		return nil
	}
	n := name{string(group), string(member)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if m, ok := c.members[n]; ok {
		return m
	}
	return &Member{connection: c, name: n} // it is added to members once it holds something
}

// Leases implements policy.Leases.
func (m *Member) Leases(each func(group string, at policy.PartitionID, held policy.Acquisition) bool) {
	now := m.connection.tracker.now()
	more := true
	m.connection.visit(func(h *holding) { more = more && h.each(now, each) })
	for _, other := range m.connection.servedMembers() {
		other.connection.visit(func(h *holding) {
			if more && h.member.name == other.name {
				more = h.each(now, each)
			}
		})
	}
}

// each calls call for each current lease, until call returns false. It returns false in that case.
func (h *holding) each(now time.Time, call func(group string, at policy.PartitionID, held policy.Acquisition) bool) bool {
	for i := range h.spans {
		if s := &h.spans[i]; !s.over(now) && !call(h.member.group, h.partition, s.acquisition()) {
			return false
		}
	}
	return true
}

// everywhere is one member with its leases over all connections. It gives no access to records.
type everywhere struct {
	tracker *Tracker
	name
}

// Everywhere returns what a member holds over all connections. Its records are not available.
func (t *Tracker) Everywhere(group, member string) interface {
	policy.Records
	policy.Leases
} {
	return everywhere{t, name{group, member}}
}

// Record implements policy.Records.
func (e everywhere) Record(codec.UUID, int32, int64) (policy.Record, error) {
	return policy.Record{}, policy.ErrNotKept
}

// Leases implements policy.Leases.
func (e everywhere) Leases(each func(group string, at policy.PartitionID, held policy.Acquisition) bool) {
	now := e.tracker.now()
	more := true
	for _, c := range e.tracker.connectionsOf(e.name) {
		c.visit(func(h *holding) {
			if more && h.member.name == e.name {
				more = h.each(now, each)
			}
		})
	}
}

// Everywhere returns what the member holds over all connections.
func (m *Member) Everywhere() policy.Leases { return everywhere{m.connection.tracker, m.name} }

// connectionsOf returns the connections over which a member holds something.
func (t *Tracker) connectionsOf(member name) []*Connection {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.connections[member])
}

// index notes whether the member holds anything over its connection. The caller holds the connection's lock.
func (m *Member) index(holds bool) {
	t := m.connection.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	list := slices.DeleteFunc(t.connections[m.name], func(c *Connection) bool { return c == m.connection })
	if holds {
		list = append(list, m.connection)
	}
	t.connections[m.name] = list
	if len(list) == 0 {
		delete(t.connections, m.name)
	}
	t.changes.Add(1)
}

// End forgets everything that was delivered over the connection, because it is closed and brokers release what its members held. Observers get the reason.
//
// hasSessionElsewhere names the members whose share session lives on over another connection, and may be nil. Their leases stay until they are settled, or end otherwise. It is called with the connection's lock.
func (c *Connection) End(why policy.LapseReason, stays func(principal, group, member string) bool) {
	c.visit(func(h *holding) {
		if stays != nil && stays(h.owner.name, h.member.group, h.member.id) {
			return
		}
		h.noteAbsence(why != policy.ConnectionClosed)
		h.lapse(why, func(s *span) bool { return !s.lapsed })
		h.forget()
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	c.served = nil
}

// EndSession ends the leases that other connections of a client have delivered to a member before a time. At that time, the
// connection of its share session has closed.
func (t *Tracker) EndSession(group, member string, client *policy.Client, why policy.LapseReason, at time.Time) {
	for _, m := range t.membersLike(name{group, member}, client) {
		m.connection.mu.Lock()
		for _, h := range m.current().holdings {
			h.noteAbsence(true)
		}
		m.current().release(why, at)
		m.connection.unlock()
	}
}
