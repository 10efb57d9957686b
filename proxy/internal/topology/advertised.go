package topology

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

var errBrokerAddressLeak = errors.New("the table has an address of a broker")

// Advertised holds the broker addresses advertised to one client, if endpoint policies have set any. The request loop
// creates it before it forwards a request whose response carries addresses. The response loop only reads it. It never
// changes.
type Advertised struct {
	Tables     []policy.Table // from the policies that succeeded, in order
	principal  policy.Principal
	generation uint64    // the generation of the node list that the policies saw
	retryAt    time.Time // when to retry after a policy failed; zero: none failed
}

// IsAdvertisedCurrent reports whether a client's tables are still valid, so that the policies need not be called again.
// a may be nil.
func (t *Topology) IsAdvertisedCurrent(a *Advertised, p *policy.Principal) bool {
	if a == nil || a.generation != t.nodes.generation.Load() || a.principal != *p {
		return false
	}
	return a.retryAt.IsZero() || time.Now().Before(a.retryAt)
}

// endpointForNode returns the address to advertise for a node, or fallback if no policy has set one.
func (a *Advertised) endpointForNode(id int32, fallback policy.Endpoint) policy.Endpoint {
	if a != nil {
		for i := range a.Tables {
			if e, ok := a.Tables[i].Of(id, fallback); ok {
				return e
			}
		}
	}
	return fallback
}

// CallEndpointPolicies gets the addresses to advertise to a client from every endpoint policy. It waits if a policy
// does.
func (t *Topology) CallEndpointPolicies(ctx context.Context, c *policy.Client) *Advertised {
	a := &Advertised{principal: c.Principal, generation: t.nodes.generation.Load()}
	nodes := t.knownNodes()
	for i := range t.cfg.Endpoints {
		m := &t.cfg.Endpoints[i]
		table, err := m.Ask(ctx, c, nodes)
		if ctx.Err() != nil { // the client is gone
			return &Advertised{principal: a.principal, generation: a.generation}
		}

		result := "failed"
		if err == nil {
			err = t.checkTableHidesBrokers(&table, nodes)
			result = "refused"
		}
		if err == nil {
			t.cfg.CountTable(m.Policy.Name(), "used")
			a.Tables = append(a.Tables, table)
			continue
		}

		a.retryAt = time.Now().Add(t.RetryEndpoints)
		t.cfg.CountTable(m.Policy.Name(), result)
		if !t.cfg.SuppressLog("endpoints "+m.Policy.Name(), result) {
			t.cfg.Log.Error().Err(err).Str("policy", m.Policy.Name()).Str("connection", c.Conn.ID).
				Msg("the policy returned no broker addresses: clients get the same addresses as without it")
		}
	}

	return a
}

// knownNodes lists the known brokers, each with the address that is advertised without a policy.
func (t *Topology) knownNodes() []policy.Node {
	var nodes []policy.Node
	for _, id := range t.nodes.nodeIDs() {
		advertised, _ := t.mode.advertisedEndpoint(id)
		if r := t.Route(id); r != nil {
			advertised = r.Advertised
		}
		upstream, _ := t.nodes.dialAddr(id)
		nodes = append(nodes, policy.Node{ID: id, Host: advertised.Host, Port: advertised.Port, Upstream: upstream})
	}
	return nodes
}

// checkTableHidesBrokers returns an error if a table would send a client directly to a broker, past the proxy.
func (t *Topology) checkTableHidesBrokers(table *policy.Table, nodes []policy.Node) error {
	for id, e := range table.Nodes {
		if t.IsBrokerAddress(e) {
			return fmt.Errorf("%w: %v, for node %d", errBrokerAddressLeak, e, id)
		}
	}
	for _, n := range nodes {
		if e, ok := table.Of(n.ID, policy.Endpoint{Host: n.Host, Port: n.Port}); ok && t.IsBrokerAddress(e) {
			return fmt.Errorf("%w: %v, for node %d", errBrokerAddressLeak, e, n.ID)
		}
	}
	return nil
}

// learnAndMapAddress learns a broker's address from a response, and returns the address to advertise instead. It
// returns false if the proxy has no route to the broker: the broker's own address must not be passed on.
func (t *Topology) learnAndMapAddress(
	id int32,
	host string,
	port int32,
) (advertisedHost string, advertisedPort int32, hasRoute bool) {
	if t.learnBrokerAddress(id, host, port) {
		if r := t.OpenRoute(id); r != nil {
			return r.Advertised.Host, r.Advertised.Port, true
		}
	}
	return "", -1, false
}

// learnBrokerAddress records a broker's address from a response. It returns false if the proxy does not know where to
// dial the broker.
func (t *Topology) learnBrokerAddress(id int32, host string, port int32) (isDialable bool) {
	if id < 0 {
		return false
	}

	addr := net.JoinHostPort(host, strconv.Itoa(int(port)))
	if t.nodes.refreshAddressIfUnchanged(id, addr) {
		return true
	}

	if _, _, err := net.SplitHostPort(addr); host != "" && err == nil && !t.isProxyAddress(id, host, port) {
		_, known := t.nodes.dialAddr(id)
		if t.nodes.learnAddress(id, addr) {
			if !known && t.Route(id) != nil { // its port has led to the bootstrap brokers so far
				t.cfg.OnReroute()
			}
			t.cfg.Log.Info().Int32("node", id).Str("upstream", addr).Msg("found the address of a new broker")
			t.saveNodesInBackground()
		}
		return true
	}

	_, known := t.nodes.dialAddr(id)
	if !known && !t.cfg.SuppressLog("node "+strconv.Itoa(int(id)), "loop") {
		t.cfg.Log.Error().Int32("node", id).Str("address", addr).
			Msg("this broker advertises an address of the proxy, so clients cannot reach it (change its advertised listener, or set upstream.nodes)")
	}
	return known
}

// saveNodesInBackground saves in the background, so that no request waits for the disk. One save covers everything
// learnt before it begins.
func (t *Topology) saveNodesInBackground() {
	if !t.nodes.unsaved.Swap(true) {
		t.cfg.WaitGroup.Go(func() {
			if err := t.nodes.saveStateFile(); err != nil {
				t.cfg.Log.Error().Err(err).
					Msg("cannot write the state file: after a restart, new brokers are unknown until a response names them")
			}
		})
	}
}

// IsBrokerAddress reports whether an address belongs to a broker: it is configured, fits the host pattern, or was
// learnt.
func (t *Topology) IsBrokerAddress(e policy.Endpoint) bool { return t.nodes.isBrokerAddress(e) }
