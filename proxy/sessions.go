package proxy

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

// A broker ties a share session to the connection that has opened it, and releases the member's records when that one closes. It
// remembers only the latest session of a connection, and only the latest of a member. So does this file.

// maxDetached limits the memory. Brokers allow 2,000 sessions by default.
const maxDetached = 1 << 13

// session is a share session that a broker has confirmed.
type session struct {
	member fetchlimit.MemberKey
	conn   *conn
	opened time.Time // when the member sent the opening fetch
	// closed: the member has ended it. The broker still keeps the group's start offsets until the connection closes.
	closed bool
}

// sessions has the share sessions whose connections are open. The zero value is ready, and is safe for concurrent use.
type sessions struct {
	mu       sync.Mutex
	byConn   map[*conn]*session
	byMember map[fetchlimit.MemberKey][]*session // one for each broker
	// detached has the brokers at which another member has since opened a session over a member's connection. No close of a connection then ends the member's session, releases its records, or makes the broker forget the start offsets of its group.
	detached *simplelru.LRU[fetchlimit.MemberKey, []string]
	// former has the groups of sessions that have ended. A group whose members keep crashing is there all the same.
	former *simplelru.LRU[string, formerGroup]
}

// open replaces the sessions that the connection and, at its broker, the member had.
func (s *sessions) open(c *conn, member fetchlimit.MemberKey, asked time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byConn == nil {
		s.byConn = map[*conn]*session{}
		s.byMember = map[fetchlimit.MemberKey][]*session{}
		s.detached, _ = simplelru.NewLRU[fetchlimit.MemberKey, []string](maxDetached, nil) // fails only for sizes below 1
		s.former, _ = simplelru.NewLRU[string, formerGroup](maxFormerGroups, nil)
	}
	if earlier := s.byConn[c]; earlier != nil {
		s.remove(earlier)
		succeeded := earlier.closed && earlier.member.Group == member.Group // the close of the connection then frees the group
		s.setDetached(earlier.member, c.info.Upstream, !succeeded)
	}
	s.setDetached(member, c.info.Upstream, false)
	s.remove(s.find(member, c.info.Upstream))
	opened := &session{member: member, conn: c, opened: asked}
	s.byConn[c] = opened
	s.byMember[member] = append(s.byMember[member], opened)
}

// markClosed records that a member has ended its session at a broker.
func (s *sessions) close(member fetchlimit.MemberKey, upstream string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if one := s.find(member, upstream); one != nil {
		one.closed = true
	}
}

// end removes the session of a connection, and returns it if it was open.
func (s *sessions) end(c *conn) (had session, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.byConn[c]
	s.remove(one)
	return ifOpen(one)
}

// of returns the open session of a connection.
func (s *sessions) of(c *conn) (open session, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return ifOpen(s.byConn[c])
}

// at returns the open session of a member at a broker.
func (s *sessions) at(member fetchlimit.MemberKey, upstream string) (open session, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return ifOpen(s.find(member, upstream))
}

func ifOpen(one *session) (open session, ok bool) {
	if one == nil || one.closed {
		return session{}, false
	}
	return *one, true
}

// connections returns the connections for which brokers keep the start offsets of a member's group, whether their sessions are open or closed.
func (s *sessions) connections(member fetchlimit.MemberKey) (all []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.byMember[member] {
		all = append(all, one.conn)
	}
	return all
}

// detachedAt returns the brokers at which a member's session belongs to no connection.
func (s *sessions) detachedAt(member fetchlimit.MemberKey) (upstreams []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.detached != nil {
		upstreams, _ = s.detached.Get(member)
	}
	return slices.Clone(upstreams)
}

// has reports whether any broker keeps the start offsets of a member's group because of that member.
func (s *sessions) has(member fetchlimit.MemberKey) bool {
	return len(s.connections(member)) > 0 || len(s.detachedAt(member)) > 0
}

func (s *sessions) setDetached(member fetchlimit.MemberKey, upstream string, detached bool) {
	all, _ := s.detached.Peek(member)
	all = slices.DeleteFunc(all, func(other string) bool { return other == upstream })
	if detached {
		all = append(all, upstream)
	}
	if len(all) == 0 {
		s.detached.Remove(member)
		return
	}
	s.detached.Add(member, all)
}

func (s *sessions) find(member fetchlimit.MemberKey, upstream string) *session {
	for _, one := range s.byMember[member] {
		if one.conn.info.Upstream == upstream {
			return one
		}
	}
	return nil
}

func (s *sessions) remove(one *session) {
	if one == nil {
		return
	}
	s.former.Add(one.member.Group, formerGroup{time.Now(), one.conn.isRemote()})
	delete(s.byConn, one.conn)
	s.byMember[one.member] = slices.DeleteFunc(s.byMember[one.member], func(other *session) bool { return other == one })
	if len(s.byMember[one.member]) == 0 {
		delete(s.byMember, one.member)
	}
}

// noteSession records that a broker has opened or closed a share session.
func (r *responses) noteSession() {
	s, member := r.c.srv, r.c.memberKey(r.x.member)
	if r.x.opensSession {
		s.sessions.open(r.c, member, r.x.opening.began)
	} else {
		s.sessions.close(member, r.c.info.Upstream)
	}
}

// endLeases ends the leases that the broker releases with a connection. If its session is moving to another one, that waits for
// the broker's answer there.
func (c *conn) endLeases(why policy.LapseReason) {
	s := c.srv
	s.openings.endAll(c)
	had, hadSession := s.sessions.end(c)
	if !hadSession {
		c.endOwnLeases(why)
		return
	}
	s.openings.after(had.member, c, func() {
		c.endOwnLeases(why)
		if !c.isSessionElsewhere(had.member) {
			s.leases.EndSession(had.member.Group, had.member.ID, c.client.Load(), why, c.closing)
		}
	})
}

// endOwnLeases ends the leases of the records that a closed connection has delivered. A member keeps them if its session is elsewhere, or detached.
func (c *conn) endOwnLeases(why policy.LapseReason) {
	c.leases.End(why, func(principal, group, id string) bool {
		member := fetchlimit.MemberKey{Principal: principal, Group: group, ID: id}
		detached := slices.Contains(c.srv.sessions.detachedAt(member), c.info.Upstream)
		return c.isSessionElsewhere(member) || detached && why == policy.ConnectionClosed // a broker that has stopped has no sessions
	})
}

// isSessionElsewhere reports whether another connection had a member's session before this one began to close. If it was opened
// later, the broker has probably seen the close first.
func (c *conn) isSessionElsewhere(member fetchlimit.MemberKey) bool {
	other, open := c.srv.sessions.at(member, c.info.Upstream)
	return open && other.opened.Before(c.closing)
}
