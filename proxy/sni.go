package proxy

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// SNI serves all brokers on the bootstrap listener. The server name in a client's TLS handshake chooses the broker.
type SNI struct {
	Domain string // clients start at bootstrap.Domain, and are told broker-ID.Domain
	Port   int    // the port that clients are told; 0: that of the listener
}

// BootstrapHost returns the name that clients start at.
func (n SNI) BootstrapHost() string { return "bootstrap." + plainHost(n.Domain) }

// BrokerHost returns the name that clients are told for a broker.
func (n SNI) BrokerHost(id int32) string { return fmt.Sprintf("broker-%d.%s", id, plainHost(n.Domain)) }

func plainHost(host string) string { return strings.ToLower(strings.TrimSuffix(host, ".")) }

// node returns the id in a server name, or bootstrapNode. The broker need not exist.
func (n SNI) node(name string) (int32, error) {
	host := plainHost(name)
	switch host {
	case "":
		return 0, fmt.Errorf("%w: clients must connect to %s, not to an IP address", errNoServerName, n.BootstrapHost())
	case n.BootstrapHost():
		return bootstrapNode, nil
	}
	digits, _, _ := strings.Cut(strings.TrimPrefix(host, "broker-"), ".")
	id, err := strconv.ParseUint(digits, 10, 31)
	if err != nil || n.BrokerHost(int32(id)) != host {
		return 0, fmt.Errorf("%w %.253q: clients must connect to %s", errServerName, name, n.BootstrapHost())
	}
	return int32(id), nil
}

// checkNames makes a configuration reset clients that ask for a name that is not ours. They get neither an alert nor a
// certificate, because Java clients stop for good after a failed handshake.
func (n SNI) checkNames(config *tls.Config) {
	next := config.GetConfigForClient
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if _, err := n.node(hello.ServerName); err != nil {
			relay.ResetOnClose(hello.Conn)
			hello.Conn.Close()
			return nil, err
		}
		return next(hello)
	}
}

// sniMode is the mode in which each broker has its own name.
type sniMode struct {
	SNI
	discovery *discovery
}

// useSNI changes the mode of a server whose bootstrap listener is bound.
func (s *Server) useSNI(n SNI) error {
	if t := s.cfg.ClientTLS; t == nil || t.Optional || n.Domain == "" {
		return errors.New("listen.sni: needs a domain, and TLS with all clients")
	}
	bootstrap := s.routes[bootstrapNode]
	n.Port = cmp.Or(n.Port, int(bootstrap.told.Port))
	bootstrap.told = policy.Endpoint{Host: n.BootstrapHost(), Port: int32(n.Port)}
	s.mode = sniMode{n, newDiscovery(s)}
	return nil
}

func (m sniMode) endpoint(id int32) (policy.Endpoint, error) {
	return policy.Endpoint{Host: m.BrokerHost(id), Port: int32(m.Port)}, nil
}

func (m sniMode) open(id int32) (*route, error) {
	told, err := m.endpoint(id)
	return &route{name: fmt.Sprint("broker-", id), node: id, told: told}, err
}

func (m sniMode) route(l *listener, client net.Conn) (*route, error) {
	id, err := m.node(client.(*tls.Conn).ConnectionState().ServerName)
	if err != nil || id == bootstrapNode {
		return l.route, err
	}
	r, err := m.discovery.route(id)
	if err != nil {
		return nil, fmt.Errorf("%w %q: %v", errServerName, m.BrokerHost(id), err)
	}
	return r, nil
}

// unreachable asks the cluster whether the broker has moved. The clients' Metadata may all pass other replicas.
func (m sniMode) unreachable(r *route) {
	if r.node != bootstrapNode {
		m.discovery.startRefresh()
	}
}
