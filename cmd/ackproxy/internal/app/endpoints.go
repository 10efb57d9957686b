package app

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

// warnEndpoints warns about rules that tell clients an address where the proxy does not listen, or not on all their
// connections.
func warnEndpoints(p *config.Policy, c *config.Config) error {
	var all []error
	for i, r := range p.Settings().Endpoints.Rules {
		all = append(all, warnOfRegexpsInRule(i, map[string][]pattern.Pattern{
			"principal": r.Match.Principal, "listener": r.Match.Listener, "client_id": r.Match.ClientID,
		}))

		if dependsOnListener(r.Match.Listener) {
			all = append(all, &policy.ConfigError{
				Key:     fmt.Sprintf("rules[%d].match.listener", i),
				Problem: "a client requests metadata on all listeners, and the other listeners do not give it this rule's addresses",
				Hint:    "remove listener, and match by client, principal or client_id",
			})
		}

		if c.Listen.Mode == config.ModeSNI {
			all = append(all, &policy.ConfigError{
				Key:     fmt.Sprintf("rules[%d]", i),
				Problem: "the mode sni refuses every name but broker-ID." + string(c.Listen.SNI.Domain),
				Hint:    "a rule may change only the port, or lead to another proxy",
			})
		} else if advertised := findAdvertisedAddressNotListenedOn(r, c); advertised != "" {
			all = append(all, &policy.ConfigError{
				Key:     fmt.Sprintf("rules[%d]", i),
				Problem: "clients are told " + advertised + ", where the proxy does not listen",
				Hint:    "that is right only if a hosts file, NAT or a load balancer leads from there to a proxy",
			})
		}
	}

	return errors.Join(all...)
}

// dependsOnListener reports whether a match leaves out some of the proxy's listeners.
func dependsOnListener(patterns []endpoints.Pattern) bool {
	covers := func(names endpoints.Pattern) bool {
		return slices.ContainsFunc(patterns, func(p endpoints.Pattern) bool { return p.Covers(names) })
	}
	return patterns != nil && !(covers("bootstrap") && covers("broker-*"))
}

// advertisesBrokerHostNames reports whether a rule tells clients the brokers' own host names. Kerberos needs that, and
// the clients then resolve these names to the proxy.
func advertisesBrokerHostNames(r endpoints.Rule, up *config.Upstream) bool {
	nodes := up.Client().Nodes
	for id, address := range nodes {
		host, _, _ := net.SplitHostPort(address)
		if !strings.EqualFold(host, strings.ReplaceAll(r.Advertise, "{id}", fmt.Sprint(id))) ||
			net.ParseIP(host) != nil {
			return false
		}
	}
	return len(nodes) > 0
}

func findAdvertisedAddressNotListenedOn(r endpoints.Rule, c *config.Config) string {
	listen := &c.Listen
	switch {
	case r.Advertise != "" && !listen.MayServe(r.Advertise) && !advertisesBrokerHostNames(r, &c.Upstream):
		return "the host " + r.Advertise
	case r.Ports.Base != 0 && int(r.Ports.Base) != int(listen.BrokerPorts.Base):
		return fmt.Sprint("the ports from ", r.Ports.Base)
	}

	for _, id := range slices.Sorted(maps.Keys(r.Nodes)) {
		if host, port, _ := net.SplitHostPort(r.Nodes[id]); !listen.MayServe(host) ||
			port != strconv.Itoa(listen.BrokerPorts.PortOf(id)) {
			return r.Nodes[id]
		}
	}
	return ""
}
