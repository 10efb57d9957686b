package app

import (
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/pires/go-proxyproto"
)

func init() { proxyproto.V1AcceptIPv4InTCP6 = true }

// AcceptProxyHeaders lets connections from the networks of load balancers begin with a PROXY header. Some load
// balancers send one with their health checks too. Kubelet and Prometheus, which may be in the same networks, send
// none.
func AcceptProxyHeaders(ln net.Listener, balancers []netip.Prefix) net.Listener {
	if len(balancers) == 0 {
		return ln
	}
	return &balancedListener{Listener: ln, balancers: balancers}
}

type balancedListener struct {
	net.Listener
	balancers []netip.Prefix
}

// Accept reads nothing, so that a silent connection does not keep others waiting.
func (l *balancedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	peer := c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
	if !slices.ContainsFunc(l.balancers, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		return c, nil
	}
	optional := proxyproto.WithPolicy(proxyproto.USE)
	return balancedConn{proxyproto.NewConn(c, optional, proxyproto.SetReadHeaderTimeout(5*time.Second))}, nil
}

type balancedConn struct{ *proxyproto.Conn }

// RemoteAddr is never a loopback address if there was a header. A load balancer on this machine stands for others, and
// neither its own address nor the one that it claims may open what is only for local users.
func (c balancedConn) RemoteAddr() net.Addr {
	if c.ProxyHeader() != nil {
		return &net.TCPAddr{IP: net.IPv4zero}
	}
	return c.Raw().RemoteAddr()
}
