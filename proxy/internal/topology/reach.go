package topology

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs"
)

// dialFailureTTL is for how long a failed dial counts. Clients that still want the broker try again far sooner.
const dialFailureTTL = time.Minute

// Reachability says whether the clients of one route can reach their broker.
type Reachability struct {
	Route       string
	Upstream    string // for the bootstrap route, all its addresses
	Unreachable bool
	Bootstrap   bool
	// when an unreachable bootstrap route last responded, or the latest dial of another has failed
	Since time.Time
}

// dialResults has the results of the dials for the clients of a route.
type dialResults struct {
	mu          sync.Mutex
	succeededAt time.Time
	failedAt    time.Time // zero if the latest dial has succeeded
}

// recordDial takes the result of a dial. Dials end in any order, so a failure counts only if none has succeeded since
// it began.
func (d *dialResults) recordDial(startedAt time.Time, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err == nil:
		d.succeededAt = time.Now()
		d.failedAt = time.Time{}
	case errors.Is(err, certs.ErrIdentity): // that is about the client
	case !d.succeededAt.After(startedAt):
		d.failedAt = time.Now()
	}
}

func (d *dialResults) lastFailure() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failedAt
}

// Reachability returns the state of the bootstrap route, and of the route to each known broker.
func (t *Topology) Reachability() []Reachability {
	bootstrap := Reachability{
		Route:     t.Route(BootstrapNode).Name,
		Upstream:  strings.Join(t.cfg.Upstream, ","),
		Bootstrap: true,
	}
	if reached := t.lastReachedAt(); reached != nil {
		bootstrap.Since = *reached
	}

	bootstrap.Unreachable = t.isLastContactTooOld(bootstrap.Since)
	all := []Reachability{bootstrap}
	for _, id := range t.nodes.nodeIDs() {
		route := t.Route(id)
		addr, known := t.nodes.dialAddr(id)
		if route == nil || !known {
			continue
		}
		broker := Reachability{Route: route.Name, Upstream: addr}
		if failed := route.dials.lastFailure(); !failed.IsZero() {
			broker.Since = failed
			broker.Unreachable = time.Since(failed) < dialFailureTTL
		}
		all = append(all, broker)
	}

	return all
}

// reportOutages tells Config.OnReachabilityChange what has changed.
func (t *Topology) reportOutages(ongoingByRoute map[string]Reachability) {
	if t.cfg.OnReachabilityChange == nil {
		return
	}

	ended := maps.Clone(ongoingByRoute)
	for _, r := range t.Reachability() {
		if r.Bootstrap && r.Since.IsZero() { // a proxy that starts during an outage has never reached a broker
			r.Since = t.startedAt
			r.Unreachable = t.isLastContactTooOld(r.Since)
		}
		if !r.Unreachable {
			continue
		}
		delete(ended, r.Route)
		if _, known := ongoingByRoute[r.Route]; !known {
			ongoingByRoute[r.Route] = r
			t.cfg.OnReachabilityChange(r)
		}
	}

	for route, r := range ended {
		delete(ongoingByRoute, route)
		r.Unreachable = false
		t.cfg.OnReachabilityChange(r)
	}
}
