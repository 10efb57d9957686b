package topology

import (
	"cmp"
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
)

// SNI has the names under which clients find the brokers on the bootstrap listener.
type SNI struct {
	BootstrapHost string
	BrokerHost    func(id int32) string
	Port          int // the advertised port; 0: the listener's port
}

// sniMode is the mode in which each broker has its own name.
type sniMode struct{ SNI }

// useSNI changes the mode once the bootstrap listener is bound.
func (t *Topology) useSNI(n SNI) {
	bootstrap := t.routes[BootstrapNode]
	n.Port = cmp.Or(n.Port, int(bootstrap.Advertised.Port))
	bootstrap.Advertised = policy.Endpoint{Host: n.BootstrapHost, Port: int32(n.Port)}
	t.mode = sniMode{n}
	t.discovery = newDiscovery(t)
}

func (m sniMode) advertisedEndpoint(id int32) (policy.Endpoint, error) {
	return policy.Endpoint{Host: m.BrokerHost(id), Port: int32(m.Port)}, nil
}

func (m sniMode) openRoute(id int32) (*Route, error) {
	advertised, err := m.advertisedEndpoint(id)
	return &Route{Name: fmt.Sprint("broker-", id), Node: id, Advertised: advertised}, err
}

// Discover returns the route to the broker that a client has named in the mode sni, or the reason why the id does not
// count as a broker. It may wait for a response of the cluster.
func (t *Topology) Discover(id int32) (*Route, error) { return t.discovery.discoverRoute(id) }
