package proxy

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

// A broker ties a share session to the connection that has opened it, and releases the member's records when that one
// closes. It remembers only the latest session of a connection, and only the latest of a member. So does this file.

// maxDetachedSessions limits the memory. Brokers allow 2,000 sessions by default.
const maxDetachedSessions = 1 << 13

// shareSession is a share session that a broker has confirmed.
type shareSession struct {
	member   fetchlimit.MemberKey
	conn     *conn
	openedAt time.Time // when the member sent the opening fetch
	// closed: the member has ended it. The broker still keeps the group's start offsets until the connection closes.
	closed bool
}

// sessionRegistry has the share sessions whose connections are open. The zero value is ready, and is safe for
// concurrent use.
type sessionRegistry struct {
	mu       sync.Mutex
	byConn   map[*conn]*shareSession
	byMember map[fetchlimit.MemberKey][]*shareSession // one for each broker
	// detached has the brokers at which another member has since opened a session over a member's connection. No close
	// of a connection then ends the member's session, releases its records, or makes the broker forget the start
	// offsets of its group.
	detached *simplelru.LRU[fetchlimit.MemberKey, []string]
	// formerGroups has the groups of sessions that have ended. A group whose members keep crashing is there all the
	// same.
	formerGroups *simplelru.LRU[string, formerGroup]
}

// recordOpened replaces the sessions that the connection and, at its broker, the member had.
func (s *sessionRegistry) recordOpened(c *conn, member fetchlimit.MemberKey, requestedAt time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.byConn == nil {
		s.byConn = map[*conn]*shareSession{}
		s.byMember = map[fetchlimit.MemberKey][]*shareSession{}
		// fails only for sizes below 1
		s.detached, _ = simplelru.NewLRU[fetchlimit.MemberKey, []string](maxDetachedSessions, nil)
		s.formerGroups, _ = simplelru.NewLRU[string, formerGroup](maxFormerGroups, nil)
	}

	if earlier := s.byConn[c]; earlier != nil {
		s.removeLocked(earlier)
		// the close of the connection then frees the group
		succeeded := earlier.closed && earlier.member.Group == member.Group
		s.setDetachedLocked(earlier.member, c.info.Upstream, !succeeded)
	}

	s.setDetachedLocked(member, c.info.Upstream, false)
	s.removeLocked(s.findLocked(member, c.info.Upstream))
	opened := &shareSession{member: member, conn: c, openedAt: requestedAt}
	s.byConn[c] = opened
	s.byMember[member] = append(s.byMember[member], opened)
}

// markClosed records that a member has ended its session at a broker.
func (s *sessionRegistry) markClosed(member fetchlimit.MemberKey, upstream string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if session := s.findLocked(member, upstream); session != nil {
		session.closed = true
	}
}

// removeByConn removes the session of a connection, and returns it if it was open.
func (s *sessionRegistry) removeByConn(c *conn) (removed shareSession, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.byConn[c]
	s.removeLocked(session)
	return copyIfOpen(session)
}

// findOpenByConn returns the open session of a connection.
func (s *sessionRegistry) findOpenByConn(c *conn) (open shareSession, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return copyIfOpen(s.byConn[c])
}

// findOpenByMember returns the open session of a member at a broker.
func (s *sessionRegistry) findOpenByMember(member fetchlimit.MemberKey, upstream string) (open shareSession, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return copyIfOpen(s.findLocked(member, upstream))
}

func copyIfOpen(session *shareSession) (open shareSession, ok bool) {
	if session == nil || session.closed {
		return shareSession{}, false
	}
	return *session, true
}

// connsOfMember returns the connections for which brokers keep the start offsets of a member's group, whether their
// sessions are open or closed.
func (s *sessionRegistry) connsOfMember(member fetchlimit.MemberKey) (all []*conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, session := range s.byMember[member] {
		all = append(all, session.conn)
	}
	return all
}

// detachedUpstreams returns the brokers at which a member's session belongs to no connection.
func (s *sessionRegistry) detachedUpstreams(member fetchlimit.MemberKey) (upstreams []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.detached != nil {
		upstreams, _ = s.detached.Get(member)
	}
	return slices.Clone(upstreams)
}

// hasMember reports whether any broker keeps the start offsets of a member's group because of that member.
func (s *sessionRegistry) hasMember(member fetchlimit.MemberKey) bool {
	return len(s.connsOfMember(member)) > 0 || len(s.detachedUpstreams(member)) > 0
}

func (s *sessionRegistry) setDetachedLocked(member fetchlimit.MemberKey, upstream string, detached bool) {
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

func (s *sessionRegistry) findLocked(member fetchlimit.MemberKey, upstream string) *shareSession {
	for _, session := range s.byMember[member] {
		if session.conn.info.Upstream == upstream {
			return session
		}
	}
	return nil
}

func (s *sessionRegistry) removeLocked(session *shareSession) {
	if session == nil {
		return
	}
	s.formerGroups.Add(session.member.Group, formerGroup{endedAt: time.Now(), remote: session.conn.isRemoteClient()})
	delete(s.byConn, session.conn)
	s.byMember[session.member] = slices.DeleteFunc(s.byMember[session.member], func(other *shareSession) bool {
		return other == session
	})
	if len(s.byMember[session.member]) == 0 {
		delete(s.byMember, session.member)
	}
}

// recordSessionChange records that a broker has opened or closed a share session.
func (r *responseHandler) recordSessionChange() {
	s, member := r.conn.srv, r.conn.memberKey(r.exchange.member)
	if r.exchange.opensSession {
		s.sessions.recordOpened(r.conn, member, r.exchange.opening.startedAt)
	} else {
		s.sessions.markClosed(member, r.conn.info.Upstream)
	}
}

// endLeases ends the leases that the broker releases with a connection. If its session is moving to another one, that
// waits for the broker's response there.
func (c *conn) endLeases(reason policy.LapseReason) {
	s := c.srv
	s.openings.endAllOfConn(c)
	session, hadSession := s.sessions.removeByConn(c)
	if !hadSession {
		c.endDeliveredLeases(reason)
		return
	}

	s.openings.runAfterOpening(session.member, c, func() {
		c.endDeliveredLeases(reason)
		if !c.isSessionOnOtherConn(session.member) {
			s.leases.EndSession(session.member.Group, session.member.ID, c.client.Load(), reason, c.closeStartedAt)
		}
	})
}

// endDeliveredLeases ends the leases of the records that a closed connection has delivered. A member keeps them if its
// session is elsewhere, or detached.
func (c *conn) endDeliveredLeases(reason policy.LapseReason) {
	c.leases.End(reason, func(principal, group, id string) bool {
		member := fetchlimit.MemberKey{Principal: principal, Group: group, ID: id}
		detached := slices.Contains(c.srv.sessions.detachedUpstreams(member), c.info.Upstream)
		// a broker that has stopped has no sessions
		return c.isSessionOnOtherConn(member) || (detached && reason == policy.ConnectionClosed)
	})
}

// isSessionOnOtherConn reports whether another connection had a member's session before this one began to close. If it
// was opened later, the broker has probably seen the close first.
func (c *conn) isSessionOnOtherConn(member fetchlimit.MemberKey) bool {
	other, open := c.srv.sessions.findOpenByMember(member, c.info.Upstream)
	return open && other.openedAt.Before(c.closeStartedAt)
}
