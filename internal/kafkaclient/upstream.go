package kafkaclient

import (
	"slices"
	"strconv"
	"strings"
)

// Upstream says how the proxy reaches the cluster behind it.
type Upstream struct {
	Bootstrap   []string         // host:port
	Nodes       map[int32]string // addresses that replace those that brokers advertise
	HostPattern string           // the same for all other brokers, with {id} for the node id
	TLS         *TLS             // nil: plain text
}

// Resolve returns the cluster with what it takes from the upstream, which may be nil. Without a bootstrap, the cluster
// is the upstream, and has its TLS unless it has its own. A cluster that shares a bootstrap address with the upstream
// finds and checks the brokers as the proxy does, but never borrows its certificate.
func (c Cluster) Resolve(up *Upstream) Cluster {
	if up == nil {
		return c
	}
	if len(c.Bootstrap) == 0 {
		if c.Bootstrap = up.Bootstrap; c.TLS == nil {
			c.TLS = up.TLS
		}
	}
	seeds, _, _ := c.Seeds() // Options reports the error
	if !slices.ContainsFunc(seeds, up.hasSeed) {
		return c
	}
	c.upstream = up
	if c.TLS == nil && up.TLS != nil { // that address does not speak plain text
		c.TLS = &TLS{CA: up.TLS.CA}
	}
	if c.TLS != nil && c.TLS.ServerName == "" && up.TLS != nil {
		c.TLS = new(*c.TLS)
		c.TLS.ServerName = up.TLS.ServerName
	}
	return c
}

func (u *Upstream) hasSeed(address string) bool {
	return slices.ContainsFunc(u.Bootstrap, func(seed string) bool { return strings.EqualFold(seed, address) })
}

func (u *Upstream) overridesAddresses() bool {
	return u != nil && (len(u.Nodes) > 0 || u.HostPattern != "")
}

// Address returns where the proxy reaches a broker.
func (u *Upstream) Address(id int32, advertised string) string {
	if u == nil {
		return advertised
	}
	if address, ok := u.Nodes[id]; ok {
		return address
	}
	if u.HostPattern != "" {
		return strings.ReplaceAll(u.HostPattern, "{id}", strconv.Itoa(int(id)))
	}
	return advertised
}

// IsUpstream reports whether Resolve has found a cluster to be the one behind the proxy.
func IsUpstream(c Cluster) bool { return c.upstream != nil }
