package topology

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// AddressMapper implements frames.Cluster. It maps the broker addresses in one response to the advertised ones, and learns them.
type Guide struct {
	Confirmed bool // the answer has the id of the proxy's cluster

	topology *Topology
	told     *Advertised  // addresses set for this connection; nil: none
	from     *policy.Conn // the connection that the answer came over
}

// NewAddressMapper returns the mapper for a response that has come over a connection. advertised may be nil.
func (t *Topology) Guide(from *policy.Conn, told *Advertised) Guide {
	return Guide{topology: t, told: told, from: from}
}

// Meet learns a broker's address before any address is replaced. A table must not send the client to a broker that
// comes later in the same answer.
func (g *Guide) Meet(id int32, host string, port int32) {
	if g.told != nil && host != "" {
		g.topology.learn(id, host, port)
	}
}

// Locate returns the address to advertise for a broker, or false if there is none.
func (g *Guide) Locate(id int32, host string, port int32) (string, int32, bool) {
	host, port, ok := g.topology.advertise(id, host, port)
	if !ok || g.told == nil {
		return host, port, ok
	}
	without := policy.Endpoint{Host: host, Port: port}
	e := g.told.of(id, without)
	if e != without && g.topology.IsBroker(e) { // this answer may have shown that the address is a broker's own
		e = without
	}
	return e.Host, e.Port, true
}

// Name learns the name of a topic.
func (g *Guide) Name(id codec.UUID, topic string) { g.topology.Names.Add(id, topic) }
