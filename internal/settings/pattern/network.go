package pattern

import (
	"net/netip"
	"slices"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// Network is a network such as 10.0.0.0/8, or a single address.
type Network struct{ netip.Prefix }

// UnmarshalText parses a network. It refuses an address with host bits, such as 10.0.0.1/8.
func (n *Network) UnmarshalText(b []byte) error {
	p, err := netip.ParsePrefix(string(b))
	if a, single := netip.ParseAddr(string(b)); single == nil && a.Zone() == "" {
		p = netip.PrefixFrom(a.Unmap(), a.Unmap().BitLen())
		err = nil
	}
	if err != nil {
		return settings.InvalidValuef("write 10.0.0.0/8, or an address", "%q is not a network", b)
	}
	if p != p.Masked() {
		return settings.InvalidValuef("write "+p.Masked().String()+", or the address alone",
			"%q is an address in a network", b)
	}

	n.Prefix = p
	return nil
}

// Within reports whether the host of an address (host:port) is in one of the networks. If networks is nil, it returns
// true.
func Within(networks []Network, address string) bool {
	if networks == nil {
		return true
	}
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(networks, func(n Network) bool { return n.Contains(a.Addr().Unmap().WithZone("")) })
}

// MatchesAny reports whether one of the patterns matches s. If patterns is nil, it returns true.
func MatchesAny(patterns []Pattern, s string) bool {
	return patterns == nil || slices.ContainsFunc(patterns, func(p Pattern) bool { return p.Match(s) })
}
