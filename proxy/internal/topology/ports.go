package topology

import (
	"fmt"
	"net"
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
)

// portMode is the mode in which each broker has its own port. The port depends only on the broker's id, so it is the
// same on every replica and after every restart. With a base of 0, any free port is taken.
type portMode struct{ topology *Topology }

const portHint = "give the broker a port in listen.broker_ports.nodes, or change listen.broker_ports.base"

func (p portMode) advertisedEndpoint(id int32) (policy.Endpoint, error) {
	e := policy.Endpoint{Host: p.topology.cfg.Advertise}
	port := p.topology.cfg.BrokerPortsBase
	if configured, ok := p.topology.cfg.BrokerPorts[id]; ok {
		port = configured
	} else if port != 0 {
		port += int(id)
		for other, taken := range p.topology.cfg.BrokerPorts {
			if taken == port {
				return e, fmt.Errorf("node %d: port %d belongs to node %d (%s)", id, port, other, portHint)
			}
		}
	}

	if port > 65535 {
		return e, fmt.Errorf("node %d: port %d is above 65535 (%s)", id, port, portHint)
	}

	e.Port = int32(port)
	return e, nil
}

func (p portMode) openRoute(id int32) (*Route, error) {
	e, err := p.advertisedEndpoint(id)
	if err != nil {
		return nil, err
	}

	// The configured host may be a name. An event loop calls this, and must not wait for DNS.
	host, _, _ := net.SplitHostPort(p.topology.listeners[p.topology.routes[BootstrapNode].Advertised.Port].Addr().
		String())

	r, err := p.topology.openListener(id, "broker-"+strconv.Itoa(int(id)),
		net.JoinHostPort(host, strconv.Itoa(int(e.Port))))
	if err != nil {
		err = fmt.Errorf("%w (%s)", err, portHint)
	}
	return r, err
}
