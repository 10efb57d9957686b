package topology

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// AddressMapper implements frames.Cluster. It maps the broker addresses in one response to the advertised ones, and
// learns them.
type AddressMapper struct {
	Confirmed bool // the response has the id of the proxy's cluster

	topology   *Topology
	advertised *Advertised  // addresses set for this connection; nil: none
	conn       *policy.Conn // the connection that the response came over
}

// NewAddressMapper returns the mapper for a response that has come over a connection. advertised may be nil.
func (t *Topology) NewAddressMapper(from *policy.Conn, advertised *Advertised) AddressMapper {
	return AddressMapper{topology: t, advertised: advertised, conn: from}
}

// LearnBroker learns a broker's address before any address is replaced. A table must not send the client to a broker
// that comes later in the same response.
func (m *AddressMapper) LearnBroker(id int32, host string, port int32) {
	if m.advertised != nil && host != "" {
		m.topology.learnBrokerAddress(id, host, port)
	}
}

// AdvertisedAddress returns the address to advertise for a broker, or false if there is none.
func (m *AddressMapper) AdvertisedAddress(id int32, host string, port int32) (string, int32, bool) {
	host, port, ok := m.topology.learnAndMapAddress(id, host, port)
	if !ok || m.advertised == nil {
		return host, port, ok
	}
	fallback := policy.Endpoint{Host: host, Port: port}
	e := m.advertised.endpointForNode(id, fallback)
	// this response may have shown that the address is a broker's own
	if e != fallback && m.topology.IsBrokerAddress(e) {
		e = fallback
	}
	return e.Host, e.Port, true
}

// LearnTopicName learns the name of a topic.
func (m *AddressMapper) LearnTopicName(id codec.UUID, topic string) { m.topology.Names.Add(id, topic) }
