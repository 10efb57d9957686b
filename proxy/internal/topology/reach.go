package topology

import (
	"errors"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs"
)

// failureLasts is for how long a failed dial counts. Clients that still want the broker try again far sooner.
const failureLasts = time.Minute

// Reachability says whether the clients of one route can reach their broker.
type Reachability struct {
	Route       string
	Upstream    string // for the bootstrap route, all its addresses
	Unreachable bool
}

func (r *Route) noteDial(err error) {
	switch {
	case err == nil:
		r.failed.Store(nil)
	case !errors.Is(err, certs.ErrIdentity): // that is about the client
		r.failed.Store(new(time.Now()))
	}
}

// Reachability returns that of the bootstrap route, and of the route to each known broker.
func (t *Topology) Reachability() []Reachability {
	reached := t.reached.Load()
	noBroker := reached == nil || time.Since(*reached) > fresh
	all := []Reachability{{t.Route(BootstrapNode).Name, strings.Join(t.cfg.Upstream, ","), noBroker}}
	for _, id := range t.nodes.ids() {
		route := t.Route(id)
		addr, known := t.nodes.addr(id)
		if route == nil || !known {
			continue
		}
		failed := route.failed.Load()
		all = append(all, Reachability{route.Name, addr, failed != nil && time.Since(*failed) < failureLasts})
	}
	return all
}
