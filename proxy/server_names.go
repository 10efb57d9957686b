package proxy

import (
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// domain has the server names of the mode sni: one for the bootstrap, and one for each broker.
type domain string

// anyBroker is the node of a client that has asked for the bootstrap name.
const anyBroker = -1

// BootstrapHost returns the name that clients start at.
func (d domain) BootstrapHost() string { return "bootstrap." + plainHost(string(d)) }

// BrokerHost returns the name that clients are told for a broker.
func (d domain) BrokerHost(id int32) string {
	return fmt.Sprintf("broker-%d.%s", id, plainHost(string(d)))
}

func plainHost(host string) string { return strings.ToLower(strings.TrimSuffix(host, ".")) }

// node returns the id in a server name, or anyBroker. The broker need not exist.
func (d domain) node(name string) (int32, error) {
	host := plainHost(name)
	switch host {
	case "":
		return 0, fmt.Errorf("%w: clients must connect to %s, not to an IP address", errNoServerName, d.BootstrapHost())
	case d.BootstrapHost():
		return anyBroker, nil
	}
	digits, _, _ := strings.Cut(strings.TrimPrefix(host, "broker-"), ".")
	id, err := strconv.ParseUint(digits, 10, 31)
	if err != nil || d.BrokerHost(int32(id)) != host {
		return 0, fmt.Errorf("%w %.253q: clients must connect to %s", errServerName, name, d.BootstrapHost())
	}
	return int32(id), nil
}

// checkNames makes a configuration reset clients that ask for a name that is not ours. They get neither an alert nor a
// certificate, because Java clients stop for good after a failed handshake.
func (d domain) checkNames(config *tls.Config) {
	next := config.GetConfigForClient
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if _, err := d.node(hello.ServerName); err != nil {
			relay.ResetOnClose(hello.Conn)
			hello.Conn.Close()
			return nil, err
		}
		return next(hello)
	}
}
