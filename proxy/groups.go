package proxy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/fetchlimit"
)

const (
	// maxFormerGroups and formerFor limit the memory of groups that have no session any more.
	maxFormerGroups = 1 << 10
	formerFor       = time.Hour
)

type formerGroup struct {
	ended  time.Time
	remote bool
}

// Group is a share group that a broker has confirmed.
type Group struct {
	Name    string
	Members int  // with a share session now
	Remote  bool // a member has come from another machine
	// HeartbeatsOnly says that it is limited, and that no member has fetched yet.
	HeartbeatsOnly bool
}

// Groups returns the groups that have had a share session through this proxy within an hour, or are limited, by their names.
func (s *Server) Groups() []Group {
	all := s.sessions.groups()
	s.fetchLimits.Each(func(_ fetchlimit.Limit, name string) {
		if _, known := all[name]; !known {
			all[name] = Group{Name: name, HeartbeatsOnly: true}
		}
	})
	return slices.SortedFunc(maps.Values(all), func(a, b Group) int { return strings.Compare(a.Name, b.Name) })
}

func (s *sessions) groups() map[string]Group {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]Group{}
	if s.former == nil {
		return all
	}
	for _, name := range s.former.Keys() {
		if former, _ := s.former.Peek(name); time.Since(former.ended) < formerFor {
			all[name] = Group{Name: name, Remote: former.remote}
		}
	}
	for member, sessions := range s.byMember {
		g := all[member.Group]
		g.Name = member.Group
		if slices.ContainsFunc(sessions, func(one *session) bool { return !one.closed }) {
			g.Members++
		}
		g.Remote = g.Remote || sessions[0].conn.isRemote()
		all[g.Name] = g
	}
	return all
}

func (c *conn) isRemote() bool {
	address, err := netip.ParseAddrPort(c.info.Client)
	return err == nil && !address.Addr().Unmap().IsLoopback()
}

// Holder is a member that holds records, or may still work on some.
type Holder struct {
	Group, MemberID, ClientID string

	Records int64
	Since   time.Time // the delivery of the oldest of those
	// Overdue says that it has lost records with their lock or its connection, and may still be at work on them.
	Overdue bool
}

// Holders returns who holds records, and by group how many fetches are at a broker and may still deliver. A record that such a
// fetch delivers during the call is in at least one of the results.
func (s *Server) Holders() (holders []Holder, fetches map[string]int) {
	fetches = map[string]int{}
	for _, c := range s.connections() {
		c.pending.countTaking(fetches)
	}
	for _, h := range s.leases.Holds() {
		holders = append(holders, Holder(h))
	}
	return holders, fetches
}
