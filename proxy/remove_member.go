package proxy

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// A paused member keeps its partitions, and they would starve. So a rule that pauses only some members turns their heartbeats
// into leaves. The proxy remembers nothing of that: the first heartbeat that passes unchanged gets UNKNOWN_MEMBER_ID, and the
// member joins again.

// removesMembers reports whether a rule may make members leave their groups.
func (s *Server) removesMembers() bool {
	return slices.ContainsFunc(s.hooks.Rules, fetchlimit.Rules.RemovesMembers)
}

// removeMember turns a heartbeat into a leave if a rule says so.
func (r *requests) removeMember(x *exchange, m *kmsg.ShareGroupHeartbeatRequest, frame []byte, body int) {
	// A join passes, because it may have to create the group. Without a group, the member could never come back.
	if m.MemberEpoch == 0 || m.MemberEpoch < frames.LeaveEpoch {
		return
	}
	req := &policy.Request{GroupID: []byte(m.GroupID), MemberID: []byte(m.MemberID)}
	why := slices.DeleteFunc(r.ruleLimits(req), func(l fetchlimit.Limit) bool { return !l.Leave || l.DryRun })
	if len(why) > 0 && frames.LeaveGroup(frame, body) {
		x.limited = &limited{member: r.limitedMember(req), why: why, epoch: m.MemberEpoch}
		x.need |= removed
	}
}

// hideLeave returns the answer for a member that a rule keeps out of its group, or nil to send the broker's.
func (r *responses) hideLeave(frame []byte, body int) ([]byte, error) {
	l := r.x.limited
	instead, err := frames.HideLeave(frame, body, r.x.version, l.member.ID, l.epoch)
	if instead == nil {
		return nil, err
	}
	r.x.source = nil // UNKNOWN_MEMBER_ID is the proxy's doing, and no refusal of the client
	for _, limit := range l.why {
		r.c.srv.noteLimit(limit, l.member)
	}
	return instead, nil
}
