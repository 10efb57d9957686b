package proxy

import (
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

// A broker ties a share session to the connection that has opened it, and releases the member's records when that one closes. It
// remembers only the latest session of a connection, and only the latest of a member. So does this file.

// session is a share session that a broker has confirmed.
type session struct {
	member fetchlimit.MemberKey
	conn   *conn
	opened time.Time
	// closed: the member has ended it. The broker still keeps the group's positions until the connection closes.
	closed bool
}

// sessions has those whose connections are open. The zero value is ready, and is safe for concurrent use.
type sessions struct {
	mu       sync.Mutex
	byConn   map[*conn]*session
	byMember map[fetchlimit.MemberKey][]*session // one for each broker
}

// open replaces the sessions that the connection and, at its broker, the member had.
func (s *sessions) open(c *conn, member fetchlimit.MemberKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byConn == nil {
		s.byConn = map[*conn]*session{}
		s.byMember = map[fetchlimit.MemberKey][]*session{}
	}
	s.remove(s.byConn[c])
	s.remove(s.find(member, c.info.Upstream))
	opened := &session{member: member, conn: c, opened: time.Now()}
	s.byConn[c] = opened
	s.byMember[member] = append(s.byMember[member], opened)
}

// close notes that a member has ended its session at a broker.
func (s *sessions) close(member fetchlimit.MemberKey, upstream string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if one := s.find(member, upstream); one != nil {
		one.closed = true
	}
}

// end forgets the session of a connection, and returns it if it was open.
func (s *sessions) end(c *conn) (had session, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.byConn[c]
	s.remove(one)
	return ifOpen(one)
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

// connections returns those for which brokers keep the positions of a member's group, whether their sessions are open or closed.
func (s *sessions) connections(member fetchlimit.MemberKey) (all []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.byMember[member] {
		all = append(all, one.conn)
	}
	return all
}

// find and remove need the lock.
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
	delete(s.byConn, one.conn)
	s.byMember[one.member] = slices.DeleteFunc(s.byMember[one.member], func(other *session) bool { return other == one })
	if len(s.byMember[one.member]) == 0 {
		delete(s.byMember, one.member)
	}
}

// noteSession notes that a broker has opened or closed a share session.
func (r *responses) noteSession() {
	s, member := r.c.srv, r.c.memberKey(r.x.member)
	if r.x.opensSession {
		s.sessions.open(r.c, member)
	} else {
		s.sessions.close(member, r.c.info.Upstream)
	}
}

// endLeases ends the leases that the broker releases with a connection. Those of a member stay if another connection had its
// session before this one began to close. If it was opened later, the broker has probably seen the close first.
func (c *conn) endLeases(why policy.LapseReason) {
	s := c.srv
	had, hadSession := s.sessions.end(c)
	c.leases.End(why, func(principal, group, id string) bool {
		other, open := s.sessions.at(fetchlimit.MemberKey{Principal: principal, Group: group, ID: id}, c.info.Upstream)
		return open && other.opened.Before(c.closing)
	})
	if hadSession {
		s.leases.EndSession(had.member.Group, had.member.ID, c.client.Load(), why, c.closing)
	}
}
