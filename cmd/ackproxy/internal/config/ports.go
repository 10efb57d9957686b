package config

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// BasePort is the port of broker 0, or 0 for free ports.
type BasePort settings.Port

// UnmarshalText checks the range.
func (p *BasePort) UnmarshalText(b []byte) error {
	if strings.TrimSpace(string(b)) == "0" {
		*p = 0
		return nil
	}
	return (*settings.Port)(p).UnmarshalText(b)
}

// PortOf returns the port of a broker, or 0 for any free one. It can be above 65535.
func (p BrokerPorts) PortOf(id int32) int {
	if port, ok := p.Nodes[id]; ok {
		return int(port)
	}
	if p.Base == 0 {
		return 0
	}
	return int(p.Base) + int(id)
}

// ByID returns Nodes for package proxy.
func (p BrokerPorts) ByID() map[int32]int {
	all := map[int32]int{}
	for id, port := range p.Nodes {
		all[id] = int(port)
	}
	return all
}

// checkBrokerPorts checks the ports of the brokers that the settings name. host and port come from listen.bootstrap.
func (l *loader) checkBrokerPorts(host, port string) {
	c := l.config
	taken := map[int]int32{}
	ids := slices.AppendSeq(slices.Collect(maps.Keys(c.Upstream.Nodes)), maps.Keys(c.Listen.BrokerPorts.Nodes))
	slices.Sort(ids)

	for _, id := range slices.Compact(ids) {
		brokerPort := c.Listen.BrokerPorts.PortOf(id)
		node := fmt.Sprint("upstream.nodes.", id)
		address := net.JoinHostPort(host, strconv.Itoa(brokerPort))
		o, path := l.firstOrigin(fmt.Sprint("listen.broker_ports.nodes.", id), "listen.broker_ports.base", node)

		hint := "choose another base"
		if _, byID := c.Listen.BrokerPorts.Nodes[id]; byID {
			hint = "choose another port"
		}

		switch other, twice := taken[brokerPort]; {
		case brokerPort == 0: // a free port, or already reported
		case brokerPort > 65535:
			l.addProblem(l.nearestOrigin(node), node,
				fmt.Sprintf("the broker would have the port %d, which does not exist", brokerPort),
				"give it a port in listen.broker_ports.nodes")
		case isSameAddress(address, string(c.Upstream.Nodes[id])):
			l.addProblem(l.nearestOrigin(node), node, "this is the proxy's own address for the broker",
				"write the address of the broker")
		case listenAddressesConflict(address, string(c.Admin.Listen)):
			l.addProblem(o, path, fmt.Sprintf("broker %d would have the port of admin.listen, %d", id, brokerPort),
				hint)
		case strconv.Itoa(brokerPort) == port:
			l.addProblem(o, path, fmt.Sprintf("broker %d would have the port of listen.bootstrap, %s", id, port), hint)
		case twice:
			l.addProblem(o, path, fmt.Sprintf("broker %d would have the port of broker %d, %d", id, other, brokerPort),
				hint)
		}

		taken[brokerPort] = id
	}
}
