package topology

import (
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
)

// BootstrapNode stands for "any bootstrap broker" where a node id is expected.
const BootstrapNode int32 = -1

// Route leads clients to one broker, or to any of the bootstrap brokers.
type Route struct {
	Name       string // as in metrics and the log
	Node       int32
	Advertised policy.Endpoint

	dials dialResults
}

// routingMode defines how clients reach the broker that they want.
type routingMode interface {
	// advertisedEndpoint returns the address that will be advertised for a node. An error means that the node can never
	// be served.
	advertisedEndpoint(id int32) (policy.Endpoint, error)
	// openRoute makes a node reachable for clients. It is called again until it succeeds. The caller holds Topology.mu.
	openRoute(id int32) (*Route, error)
}

// Route returns the route to a broker, or nil.
func (t *Topology) Route(id int32) *Route {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.routes[id]
}

// OpenRoute returns the route to a broker, and opens it if necessary. It returns nil if that fails, for example because
// another program uses the port. The broker is then left out of responses.
func (t *Topology) OpenRoute(id int32) *Route {
	t.mu.Lock()
	r := t.routes[id]
	err := error(nil)
	if r == nil {
		r, err = t.mode.openRoute(id)
		if err == nil {
			t.routes[id] = r
		}
	}
	t.mu.Unlock()

	if err != nil && !t.cfg.SuppressLog("node "+strconv.Itoa(int(id)), "listen") {
		t.cfg.Log.Error().Err(err).Int32("node", id).Msg("cannot open a port for this broker: clients do not see it")
	}
	return r
}

// openRoutes opens the routes to all known brokers, as far as possible.
func (t *Topology) openRoutes() {
	for _, id := range t.nodes.nodeIDs() {
		if _, err := t.mode.advertisedEndpoint(id); err == nil {
			t.OpenRoute(id)
		}
	}
}

// Targets returns the addresses that a route leads to: one broker, or all bootstrap brokers.
func (t *Topology) Targets(r *Route) []string {
	if r.Node == BootstrapNode {
		return t.cfg.Upstream
	}
	if addr, ok := t.nodes.dialAddr(r.Node); ok {
		return []string{addr}
	}
	return t.cfg.Upstream // a broker of the former cluster: its clients find the present one here
}
