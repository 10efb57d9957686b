package config

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/settings"
)

// applyAddressSchemes leaves host:port in all addresses. A scheme that says TLS turns it on, or is an error.
func (l *loader) applyAddressSchemes() {
	listen := settings.HostPort(l.config.Listen.Bootstrap)
	l.config.Listen.Bootstrap = ListenAddr(listen.Addr())
	if listen.TLS() && !l.config.Listen.TLS.Enabled() {
		o, path := l.firstOrigin("listen.bootstrap")
		l.addProblem(o, path, string(listen)+" asks for TLS, but there is no certificate",
			"set listen.tls.cert and listen.tls.key")
	}

	u := &l.config.Upstream
	pattern := settings.HostPort(u.HostPattern)
	_, tls, err := settings.Addrs(append(slices.Concat(u.Bootstrap, slices.Sorted(maps.Values(u.Nodes))), pattern))
	if err != nil {
		o, path := l.firstOrigin("upstream.bootstrap", "upstream.nodes")
		problem, hint := settings.Explain(err)
		l.addProblem(o, path, problem, hint)
	}

	if o, written := l.origins["upstream.tls.enabled"]; tls && written && !u.TLS.Enabled {
		l.addProblem(o, "upstream.tls.enabled", "TLS is off, but the scheme of a broker's address asks for it",
			"write true, or the address of a listener without TLS")
	}

	u.TLS.Enabled = u.TLS.Enabled || tls
	u.HostPattern = Pattern(pattern.Addr())
	for i, h := range u.Bootstrap {
		u.Bootstrap[i] = settings.HostPort(h.Addr())
	}

	for id, h := range u.Nodes {
		u.Nodes[id] = settings.HostPort(h.Addr())
	}
}
