package admission

import (
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// Domain has the server names of the mode sni: one for the bootstrap, and one for each broker.
type Domain string

// AnyBroker is the node of a client that has asked for the bootstrap name.
const AnyBroker = -1

// BootstrapHost returns the name that clients start at.
func (d Domain) BootstrapHost() string { return "bootstrap." + normalizeHost(string(d)) }

// BrokerHost returns the host name under which a broker is advertised.
func (d Domain) BrokerHost(id int32) string {
	return fmt.Sprintf("broker-%d.%s", id, normalizeHost(string(d)))
}

func normalizeHost(host string) string { return strings.ToLower(strings.TrimSuffix(host, ".")) }

// parseNodeID returns the id in a server name, or AnyBroker. The broker need not exist.
func (d Domain) parseNodeID(name string) (int32, error) {
	host := normalizeHost(name)
	switch host {
	case "":
		return 0, fmt.Errorf("%w: clients must connect to %s, not to an IP address", ErrNoServerName, d.BootstrapHost())
	case d.BootstrapHost():
		return AnyBroker, nil
	}

	digits, _, _ := strings.Cut(strings.TrimPrefix(host, "broker-"), ".")
	id, err := strconv.ParseUint(digits, 10, 31)
	if err != nil || d.BrokerHost(int32(id)) != host {
		return 0, fmt.Errorf("%w %.253q: clients must connect to %s", ErrServerName, name, d.BootstrapHost())
	}
	return int32(id), nil
}

// rejectUnknownServerNames makes a configuration reset clients that ask for a name that is not ours. They get neither
// an alert nor a certificate, because Java clients stop for good after a failed handshake.
func (d Domain) rejectUnknownServerNames(config *tls.Config) {
	next := config.GetConfigForClient
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if _, err := d.parseNodeID(hello.ServerName); err != nil {
			relay.ResetOnClose(hello.Conn)
			hello.Conn.Close()
			return nil, err
		}
		return next(hello)
	}
}
