package proxy

import (
	"cmp"
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
)

// sniConfig has the names under which clients find the brokers on the bootstrap listener.
type sniConfig struct {
	BootstrapHost string
	BrokerHost    func(id int32) string
	Port          int // the port that clients are told; 0: that of the listener
}

// sniMode is the mode in which each broker has its own name.
type sniMode struct{ sniConfig }

// useSNI changes the mode once the bootstrap listener is bound.
func (t *topology) useSNI(n sniConfig) {
	bootstrap := t.routes[bootstrapNode]
	n.Port = cmp.Or(n.Port, int(bootstrap.told.Port))
	bootstrap.told = policy.Endpoint{Host: n.BootstrapHost, Port: int32(n.Port)}
	t.mode = sniMode{n}
	t.discovery = newDiscovery(t)
}

func (m sniMode) endpoint(id int32) (policy.Endpoint, error) {
	return policy.Endpoint{Host: m.BrokerHost(id), Port: int32(m.Port)}, nil
}

func (m sniMode) open(id int32) (*route, error) {
	told, err := m.endpoint(id)
	return &route{name: fmt.Sprint("broker-", id), node: id, told: told}, err
}

// Discover returns the route to the broker that a client has named in the mode sni, or the reason why the id does not count
// as a broker. It may wait for an answer of the cluster.
func (t *topology) Discover(id int32) (*route, error) { return t.discovery.route(id) }
