package config

import (
	"cmp"
	"net"
	"slices"
)

// checkAdvertise lets listen.advertise follow the host of the listener, unless it is set. A contradiction is only a
// warning, because NAT can explain it.
func (l *loader) checkAdvertise(host string) {
	listen := &l.config.Listen
	if _, set := l.origins["listen.advertise"]; !set && !isWildcardHost(host) && host != "localhost" {
		listen.Advertise = Host(host)
	}

	advertise := string(listen.Advertise)
	o, path := l.firstOrigin("listen.advertise", "listen.bootstrap")
	problem := "the proxy listens on " + cmp.Or(host, "every interface") +
		", but clients are told to connect to " + advertise
	switch {
	case isLoopbackHost(advertise) && !isLoopbackHost(host):
		l.warnAt(o, path, problem, "if clients run on other hosts, set listen.advertise to a name that they can reach")
	case !listen.MayServe(advertise):
		l.warnAt(o, path, problem,
			"unless NAT or a load balancer leads from there to the proxy, change listen.advertise or listen.bootstrap")
	}
}

// MayServe reports whether a connection to a host can reach the listeners directly, as far as that is clear without
// DNS.
func (l *Listen) MayServe(host string) bool {
	bound, _, _ := net.SplitHostPort(string(l.Bootstrap))
	if bound == "localhost" {
		bound = "127.0.0.1"
	}

	ip := net.ParseIP(host)
	boundIP := net.ParseIP(bound)
	switch {
	case isWildcardHost(bound):
		return ip == nil || ip.IsLoopback() || isLocalIP(ip)
	case host == "localhost":
		return bound == "127.0.0.1" || boundIP.Equal(net.IPv6loopback)
	case ip != nil && boundIP != nil:
		return ip.Equal(boundIP)
	}

	return isLoopbackHost(bound) == isLoopbackHost(host)
}

func isLocalIP(ip net.IP) bool {
	addrs, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}
