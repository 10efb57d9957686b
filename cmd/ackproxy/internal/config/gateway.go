package config

import (
	"maps"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/proxy"
)

// ModeSNI is the value of Listen.Mode for one port.
const ModeSNI = "sni"

// SNI has the names of the mode sni.
type SNI struct {
	Domain Domain `yaml:"domain" expand:"text" default:"" help:"for mode sni: clients bootstrap from bootstrap.DOMAIN, and brokers are advertised as broker-ID.DOMAIN"`
	Port   int    `yaml:"port" default:"0" min:"0" max:"65535" help:"for mode sni: port that is advertised to clients, such as the load balancer's port; 0 means the port of listen.bootstrap"`
}

// ProxyProtocol says who may name a client's address.
type ProxyProtocol struct {
	TrustedNetworks []Network `yaml:"trusted_networks" expand:"text" single:"ok" default:"" help:"networks of load balancers, as in 10.0.0.0/24; their connections must begin with a PROXY protocol header (v1 or v2), which is refused from other networks"`
}

// Prefixes returns the networks for package proxy.
func (p ProxyProtocol) Prefixes() (all []netip.Prefix) {
	for _, n := range p.TrustedNetworks {
		all = append(all, netip.MustParsePrefix(string(n)))
	}
	return all
}

// Limits limits the connections of clients.
type Limits struct {
	Total        int `yaml:"max_connections" default:"0" min:"0" help:"open connections of all clients; 0 means no limit"`
	PerAddress   int `yaml:"max_connections_per_address" default:"0" min:"0" help:"open connections from one IP address; 0 means no limit"`
	PerPrincipal int `yaml:"max_connections_per_principal" default:"0" min:"0" help:"open connections of one user, by mTLS or SASL; 0 means no limit"`
	PerSecond    int `yaml:"new_connections_per_second" default:"0" min:"0" help:"new connections per second, for all clients together; 0 means no limit"`
}

// Network is an IP network in CIDR notation.
type Network string

// UnmarshalText also accepts a single address.
func (n *Network) UnmarshalText(b []byte) error {
	text := strings.TrimSpace(string(b))
	p, err := netip.ParsePrefix(text)
	if a, notAddr := netip.ParseAddr(text); notAddr == nil {
		p, err = a.Prefix(a.BitLen())
	}
	if err != nil {
		return settings.InvalidValuef("write one network or address in each entry, as in [10.0.0.0/24, 10.1.0.7]",
			"%q is not a network", text)
	}

	p = p.Masked()
	if p.Addr().Is4In6() { // the proxy compares IPv4 addresses in their short form
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}

	*n = Network(p.String())
	return nil
}

// Domain is a DNS name in lower case. It may be empty.
type Domain string

var domainName = regexp.MustCompile(`^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?\.)+$`)

const maxDomain = 253 - len("broker-2147483647.")

// UnmarshalText also accepts the forms of certificates and DNS zones: *.DOMAIN and DOMAIN with a final dot.
func (d *Domain) UnmarshalText(b []byte) error {
	text := strings.Trim(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(string(b))), "*."), ".")
	isDomain := len(text) <= maxDomain && domainName.MatchString(text+".") && net.ParseIP(text) == nil
	if text != "" && !isDomain {
		return settings.InvalidValuef("write a DNS name in ASCII, without port or scheme, as in kafka.example.com",
			"%q is not a domain", b)
	}
	*d = Domain(text)
	return nil
}

// ProxySNI returns listen.sni for package proxy, or nil in another mode.
func (l *Listen) ProxySNI() *proxy.SNI {
	if l.Mode != ModeSNI {
		return nil
	}
	return &proxy.SNI{Domain: string(l.SNI.Domain), Port: l.SNI.Port}
}

// ServerNames returns the names that the certificate for clients needs. brokers has the ids that the cluster has
// listed. If no id is known, only a wildcard is sure to fit.
func (c Config) ServerNames(brokers ...int32) []string {
	sni := c.Listen.ProxySNI()
	if sni == nil {
		return []string{string(c.Listen.Advertise)}
	}

	ids := slices.AppendSeq(slices.Clone(brokers), maps.Keys(c.Upstream.Nodes))
	slices.Sort(ids)
	names := []string{sni.BootstrapHost()}
	for _, id := range slices.Compact(ids) {
		names = append(names, sni.BrokerHost(id))
	}

	if len(ids) == 0 {
		names = append(names, "*."+sni.Domain)
	}
	return names
}

// checkGateway checks the mode and the PROXY protocol.
func (l *loader) checkGateway() {
	listen := &l.config.Listen
	if slices.ContainsFunc(listen.ProxyProtocol.Prefixes(), func(p netip.Prefix) bool { return p.Bits() == 0 }) {
		o, path := l.firstOrigin("listen.proxy_protocol.trusted_networks")
		l.warnAt(o, path, "everybody who reaches the port can claim any address",
			"write only the networks of the load balancers")
	}

	if listen.Mode == ModeSNI {
		l.checkSNI()
	} else if listen.SNI != (SNI{}) && !l.hasProblemUnder("listen.mode") {
		o, path := l.firstOrigin("listen.sni.domain", "listen.sni.port")
		l.warnAt(o, path, "has no effect in the mode ports", "write listen.mode: sni")
	}
}

func (l *loader) checkSNI() {
	listen, defaults := &l.config.Listen, Defaults().Listen
	o, path := l.firstOrigin("listen.mode")
	if listen.SNI.Domain == "" && !l.hasProblemUnder("listen.sni") {
		l.addProblem(o, path, "the mode sni needs a domain", "set listen.sni.domain, as in kafka.example.com")
	}

	if !listen.TLS.Enabled() {
		l.addProblem(o, path, "the mode sni needs TLS", "set listen.tls.cert and listen.tls.key")
	} else if listen.TLS.Optional {
		o, path := l.firstOrigin("listen.tls.optional")
		l.addProblem(o, path, "clients without TLS send no server name, which the mode sni needs", "remove the setting")
	}

	for key, changed := range map[string]bool{
		"listen.advertise":          listen.Advertise != defaults.Advertise,
		"listen.broker_ports.base":  listen.BrokerPorts.Base != defaults.BrokerPorts.Base,
		"listen.broker_ports.nodes": len(listen.BrokerPorts.Nodes) > 0,
	} {
		if changed {
			l.warnAt(l.nearestOrigin(key), key, "has no effect in the mode sni",
				"clients are told the domain and the port in listen.sni")
		}
	}
}
