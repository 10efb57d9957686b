package proxy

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

// advertised holds the broker addresses that one client is told, if endpoint policies have set any. The request loop
// creates it before it forwards a request whose answer carries addresses. The response loop only reads it. It never
// changes.
type advertised struct {
	tables     []policy.Table // from the policies that answered, in order
	principal  policy.Principal
	generation uint64    // of the node list that the policies saw
	again      time.Time // when to ask again after a policy failed; zero: none failed
}

// current reports whether the tables are still valid, so that the policies need not be asked again.
func (a *advertised) current(p *policy.Principal, generation uint64) bool {
	return a != nil && a.generation == generation && a.principal == *p && (a.again.IsZero() || time.Now().Before(a.again))
}

// of returns the address that the client is told for a node. without is the address that applies if no policy has set
// one.
func (a *advertised) of(id int32, without policy.Endpoint) policy.Endpoint {
	if a != nil {
		for i := range a.tables {
			if e, ok := a.tables[i].Of(id, without); ok {
				return e
			}
		}
	}
	return without
}

// askEndpoints updates the connection's table of addresses before x is forwarded. It waits here if a policy blocks.
func (r *requests) askEndpoints(x *exchange) error {
	s := r.c.srv
	if x.need&needEndpoints == 0 || len(s.cfg.Endpoints) == 0 {
		return nil
	}
	principal, generation := r.c.principal.Load(), s.nodes.generation.Load()
	if r.c.advertised.Load().current(principal, generation) {
		return nil
	}
	ctx := context.Background()
	if s.endpointsWait {
		if err := r.h.PrepareWait(); err != nil {
			return err
		}
		watched, stop := r.c.link.Watch()
		defer stop()
		ctx = watched
	}
	client := policy.Client{Conn: r.c.info, Principal: *principal, Software: r.software, ClientID: string(r.c.knownClientID())}
	a := &advertised{principal: *principal, generation: generation}
	a.tables, a.again = s.askEndpoints(ctx, &client)
	r.c.advertised.Store(a)
	return nil
}

// askEndpoints asks every endpoint policy. again is zero unless a policy failed.
func (s *Server) askEndpoints(ctx context.Context, c *policy.Client) (tables []policy.Table, again time.Time) {
	nodes := s.known()
	for i := range s.cfg.Endpoints {
		m := &s.cfg.Endpoints[i]
		t, err := m.Ask(ctx, c, nodes)
		if ctx.Err() != nil { // the client is gone
			return nil, time.Time{}
		}
		result := "failed"
		if err == nil {
			err, result = s.leaks(&t, nodes), "refused"
		}
		if err == nil {
			s.metrics.tables.WithLabelValues(m.Policy.Name(), "used").Inc()
			tables = append(tables, t)
			continue
		}
		again = time.Now().Add(s.askAgain)
		s.metrics.tables.WithLabelValues(m.Policy.Name(), result).Inc()
		if !s.quiet("endpoints "+m.Policy.Name(), result) {
			s.log.Error().Err(err).Str("policy", m.Policy.Name()).Str("connection", c.Conn.ID).
				Msg("the policy returned no broker addresses: clients get the same addresses as without it")
		}
	}
	return tables, again
}

// known lists the known brokers, each with the address that clients are told without a policy.
func (s *Server) known() []policy.Node {
	var nodes []policy.Node
	for _, id := range s.nodes.ids() {
		told, _ := s.mode.endpoint(id)
		if r := s.node(id); r != nil {
			told = r.told
		}
		upstream, _ := s.nodes.addr(id)
		nodes = append(nodes, policy.Node{ID: id, Host: told.Host, Port: told.Port, Upstream: upstream})
	}
	return nodes
}

// leaks returns an error if a table would send a client directly to a broker, past the proxy.
func (s *Server) leaks(t *policy.Table, nodes []policy.Node) error {
	for id, e := range t.Nodes {
		if s.nodes.upstream(e) {
			return fmt.Errorf("%w: %v, for node %d", errLeak, e, id)
		}
	}
	for _, n := range nodes {
		if e, ok := t.Of(n.ID, policy.Endpoint{Host: n.Host, Port: n.Port}); ok && s.nodes.upstream(e) {
			return fmt.Errorf("%w: %v, for node %d", errLeak, e, n.ID)
		}
	}
	return nil
}

// advertise learns a broker's address from an answer, and returns the address to tell the client instead. It returns
// false if the proxy has no route to the broker: the broker's own address must not be passed on.
func (s *Server) advertise(id int32, host string, port int32) (string, int32, bool) {
	if s.learn(id, host, port) {
		if r := s.openRoute(id); r != nil {
			return r.told.Host, r.told.Port, true
		}
	}
	return "", -1, false
}

// learn notes a broker's address from an answer. It returns false if the proxy does not know where to dial the broker.
func (s *Server) learn(id int32, host string, port int32) bool {
	if id < 0 {
		return false
	}
	addr := net.JoinHostPort(host, strconv.Itoa(int(port)))
	if s.nodes.knows(id, addr) {
		return true
	}
	if _, _, err := net.SplitHostPort(addr); host != "" && err == nil && !s.own(id, host, port) {
		_, known := s.nodes.addr(id)
		if s.nodes.learn(id, addr) {
			if !known && s.node(id) != nil { // its port has led to the bootstrap brokers so far
				s.closeRerouted()
			}
			s.log.Info().Int32("node", id).Str("upstream", addr).Msg("found the address of a new broker")
			s.saveNodes()
		}
		return true
	}
	_, known := s.nodes.addr(id)
	if !known && !s.quiet("node "+strconv.Itoa(int(id)), "loop") {
		s.log.Error().Int32("node", id).Str("address", addr).
			Msg("this broker advertises an address of the proxy, so clients cannot reach it (change its advertised listener, or set upstream.nodes)")
	}
	return known
}

// saveNodes saves in the background, so that no request waits for the disk. One save covers everything learnt before it
// begins.
func (s *Server) saveNodes() {
	if !s.nodes.unsaved.Swap(true) {
		s.work.Go(func() {
			if err := s.nodes.save(); err != nil {
				s.log.Error().Err(err).Msg("cannot write the state file: after a restart, new brokers are unknown until an answer names them")
			}
		})
	}
}
