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

var errLeak = errors.New("the table has an address of a broker")

// Advertised holds the broker addresses advertised to one client, if endpoint policies have set any. The request loop creates it before it forwards a request whose answer carries addresses. The response loop only reads it. It never changes.
type Advertised struct {
	Tables     []policy.Table // from the policies that succeeded, in order
	principal  policy.Principal
	generation uint64    // the generation of the node list that the policies saw
	again      time.Time // when to retry after a policy failed; zero: none failed
}

// Current reports whether a client's tables are still valid, so that the policies need not be called again. a may be nil.
func (t *Topology) Current(a *Advertised, p *policy.Principal) bool {
	if a == nil || a.generation != t.nodes.generation.Load() || a.principal != *p {
		return false
	}
	return a.again.IsZero() || time.Now().Before(a.again)
}

// endpointForNode returns the address to advertise for a node, or fallback if no policy has set one.
func (a *Advertised) of(id int32, without policy.Endpoint) policy.Endpoint {
	if a != nil {
		for i := range a.Tables {
			if e, ok := a.Tables[i].Of(id, without); ok {
				return e
			}
		}
	}
	return without
}

// CallEndpointPolicies gets the addresses to advertise to a client from every endpoint policy. It waits if a policy does.
func (t *Topology) AskEndpoints(ctx context.Context, c *policy.Client) *Advertised {
	a := &Advertised{principal: c.Principal, generation: t.nodes.generation.Load()}
	nodes := t.known()
	for i := range t.cfg.Endpoints {
		m := &t.cfg.Endpoints[i]
		table, err := m.Ask(ctx, c, nodes)
		if ctx.Err() != nil { // the client is gone
			return &Advertised{principal: a.principal, generation: a.generation}
		}
		result := "failed"
		if err == nil {
			err = t.leaks(&table, nodes)
			result = "refused"
		}
		if err == nil {
			t.cfg.CountTable(m.Policy.Name(), "used")
			a.Tables = append(a.Tables, table)
			continue
		}
		a.again = time.Now().Add(t.RetryEndpoints)
		t.cfg.CountTable(m.Policy.Name(), result)
		if !t.cfg.Quiet("endpoints "+m.Policy.Name(), result) {
			t.cfg.Log.Error().Err(err).Str("policy", m.Policy.Name()).Str("connection", c.Conn.ID).
				Msg("the policy returned no broker addresses: clients get the same addresses as without it")
		}
	}
	return a
}

// known lists the known brokers, each with the address that is advertised without a policy.
func (t *Topology) known() []policy.Node {
	var nodes []policy.Node
	for _, id := range t.nodes.ids() {
		told, _ := t.mode.endpoint(id)
		if r := t.Route(id); r != nil {
			told = r.Advertised
		}
		upstream, _ := t.nodes.addr(id)
		nodes = append(nodes, policy.Node{ID: id, Host: told.Host, Port: told.Port, Upstream: upstream})
	}
	return nodes
}

// leaks returns an error if a table would send a client directly to a broker, past the proxy.
func (t *Topology) leaks(table *policy.Table, nodes []policy.Node) error {
	for id, e := range table.Nodes {
		if t.IsBroker(e) {
			return fmt.Errorf("%w: %v, for node %d", errLeak, e, id)
		}
	}
	for _, n := range nodes {
		if e, ok := table.Of(n.ID, policy.Endpoint{Host: n.Host, Port: n.Port}); ok && t.IsBroker(e) {
			return fmt.Errorf("%w: %v, for node %d", errLeak, e, n.ID)
		}
	}
	return nil
}

// advertise learns a broker's address from an answer, and returns the address to advertise instead. It returns false if the proxy has no route to the broker: the broker's own address must not be passed on.
func (t *Topology) advertise(id int32, host string, port int32) (string, int32, bool) {
	if t.learn(id, host, port) {
		if r := t.OpenRoute(id); r != nil {
			return r.Advertised.Host, r.Advertised.Port, true
		}
	}
	return "", -1, false
}

// learn notes a broker's address from an answer. It returns false if the proxy does not know where to dial the broker.
func (t *Topology) learn(id int32, host string, port int32) bool {
	if id < 0 {
		return false
	}
	addr := net.JoinHostPort(host, strconv.Itoa(int(port)))
	if t.nodes.knows(id, addr) {
		return true
	}
	if _, _, err := net.SplitHostPort(addr); host != "" && err == nil && !t.own(id, host, port) {
		_, known := t.nodes.addr(id)
		if t.nodes.learn(id, addr) {
			if !known && t.Route(id) != nil { // its port has led to the bootstrap brokers so far
				t.cfg.Rerouted()
			}
			t.cfg.Log.Info().Int32("node", id).Str("upstream", addr).Msg("found the address of a new broker")
			t.saveNodes()
		}
		return true
	}
	_, known := t.nodes.addr(id)
	if !known && !t.cfg.Quiet("node "+strconv.Itoa(int(id)), "loop") {
		t.cfg.Log.Error().Int32("node", id).Str("address", addr).
			Msg("this broker advertises an address of the proxy, so clients cannot reach it (change its advertised listener, or set upstream.nodes)")
	}
	return known
}

// saveNodes saves in the background, so that no request waits for the disk. One save covers everything learnt before it
// begins.
func (t *Topology) saveNodes() {
	if !t.nodes.unsaved.Swap(true) {
		t.cfg.Work.Go(func() {
			if err := t.nodes.save(); err != nil {
				t.cfg.Log.Error().Err(err).Msg("cannot write the state file: after a restart, new brokers are unknown until a response names them")
			}
		})
	}
}

// IsBroker reports whether an address belongs to a broker: it is configured, fits the host pattern, or was learnt.
func (t *Topology) IsBroker(e policy.Endpoint) bool { return t.nodes.upstream(e) }
