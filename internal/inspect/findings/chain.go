package findings

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// A sidecar and the gateway behind it log the same deliveries. They name the same member and the same broker, at different
// addresses. The log that is read first counts, and of the other only the dead letters do.

// route is how a member reaches a broker.
type route struct {
	broker    int32
	upstream  string
	duplicate bool
	searched  int // the Analyzer's number of routes at the latest search for the other log
}

func (m *member) routeTo(broker int32) *route {
	if i := slices.IndexFunc(m.routes, func(r route) bool { return r.broker == broker }); i >= 0 {
		return &m.routes[i]
	}
	return nil
}

// isDuplicate reports whether another proxy's log has the event of a line, too.
func (a *Analyzer) isDuplicate(e *story.Event, p *partition, m *member) bool {
	if e.Target.BrokerID == nil || m.id == others {
		return false
	}
	r := m.routeTo(*e.Target.BrokerID)
	if r == nil {
		m.routes = append(m.routes, route{broker: *e.Target.BrokerID, upstream: strings.Clone(e.Target.Upstream)})
		r = &m.routes[len(m.routes)-1]
		a.routes++
	}
	if r.duplicate || r.searched == a.routes || len(e.Lease.Ranges) == 0 || e.Lease.Reason != "" {
		return r.duplicate
	}
	d := &e.Lease.Ranges[0]
	first := int64(d.First)
	if !validDelivery(d) || first > p.highest || !p.history.At(first, first).Value.has(countOf(d)) {
		return false
	}
	r.searched = a.routes
	for _, other := range a.members {
		if other.id != m.id || other.group != m.group || other.origin == m.origin {
			continue
		}
		twin := other.routeTo(r.broker)
		meanwhile := other.firstSeen-second <= m.lastSeen && m.firstSeen <= other.lastSeen+second
		r.duplicate = r.duplicate || twin != nil && !twin.duplicate && twin.upstream != r.upstream && meanwhile
	}
	return r.duplicate
}
