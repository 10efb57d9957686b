package proxy

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

// wantNoSessions checks a server whose connections have ended. Each entry would keep a whole connection in memory.
func wantNoSessions(t *testing.T, s *Server) {
	t.Helper()
	s.sessions.mu.Lock()
	sessions := len(s.sessions.byConn) + len(s.sessions.byMember)
	s.sessions.mu.Unlock()

	s.openings.mu.Lock()
	openings := len(s.openings.byConn) + len(s.openings.byMember)
	s.openings.mu.Unlock()

	if sessions > 0 || openings > 0 {
		t.Errorf("got %d entries for sessions and %d for openings without a connection, want none", sessions, openings)
	}
}

func TestMemberHasASessionAtEachBroker(t *testing.T) {
	t.Parallel()
	var sessions sessionRegistry
	member := fetchlimit.MemberKey{Group: "g", ID: "m"}
	for _, upstream := range []string{"a", "b", "c"} {
		sessions.recordOpened(&conn{info: &policy.Conn{Upstream: upstream}}, member, time.Now())
	}

	sessions.markClosed(member, "b")
	for upstream, want := range map[string]bool{"a": true, "b": false, "c": true, "d": false} {
		if _, open := sessions.findOpenByMember(member, upstream); open != want {
			t.Errorf("the session at broker %s is open: %v, want %v", upstream, open, want)
		}
	}
}

func TestAnotherGroupDetachesAClosedSession(t *testing.T) {
	t.Parallel()
	for nextGroup, want := range map[string][]string{"g": nil, "other": {"a"}} {
		var sessions sessionRegistry
		c := &conn{info: &policy.Conn{Upstream: "a"}}
		member := fetchlimit.MemberKey{Group: "g", ID: "m"}
		sessions.recordOpened(c, member, time.Now())
		sessions.markClosed(member, "a")
		sessions.recordOpened(c, fetchlimit.MemberKey{Group: nextGroup, ID: "next"}, time.Now())

		if got := sessions.detachedUpstreams(member); !slices.Equal(got, want) {
			t.Errorf("after a session of group %s: detached at %v, want %v", nextGroup, got, want)
		}
	}
}
