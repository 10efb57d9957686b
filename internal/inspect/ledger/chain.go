package ledger

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// A sidecar and the gateway behind it log the same deliveries. They name the same member and the same broker, at different addresses. The log that is read first counts. The other log contributes only dead letters.

// route is how a member reaches a broker.
type route struct {
	broker    int32
	upstream  string
	duplicate bool
	searched  int // the Ledger's number of routes at the latest search for the other log
}

func (m *Member) routeTo(broker int32) *route {
	if i := slices.IndexFunc(m.Routes, func(r route) bool { return r.broker == broker }); i >= 0 {
		return &m.Routes[i]
	}
	return nil
}

// detectDuplicateFromChainedProxy reports whether another proxy's log has the same event. It remembers the route.
func (a *Ledger) isDuplicate(e *story.Event, p *Partition, m *Member) bool {
	if e.Target.BrokerID == nil || m.ID == Others {
		return false
	}
	r := m.routeTo(*e.Target.BrokerID)
	if r == nil {
		m.Routes = append(m.Routes, route{broker: *e.Target.BrokerID, upstream: strings.Clone(e.Target.Upstream)})
		r = &m.Routes[len(m.Routes)-1]
		a.routes++
	}
	isAcquisition := len(e.Lease.Ranges) > 0 && e.Lease.Reason == ""
	if r.duplicate || r.searched == a.routes || !isAcquisition {
		return r.duplicate
	}
	d := &e.Lease.Ranges[0]
	first := int64(d.First)
	if !validDelivery(d) || first > p.Highest || !p.History.At(first, first).Value.has(countOf(d)) {
		return false
	}
	r.searched = a.routes
	for _, other := range a.members {
		if other.ID != m.ID || other.Group != m.Group || other.Origin == m.Origin {
			continue
		}
		twin := other.routeTo(r.broker)
		meanwhile := other.FirstSeen-Second <= m.LastSeen && m.FirstSeen <= other.LastSeen+Second
		isChained := twin != nil && !twin.duplicate && twin.upstream != r.upstream
		r.duplicate = r.duplicate || isChained && meanwhile
	}
	return r.duplicate
}
