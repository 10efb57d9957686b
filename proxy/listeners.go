package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// listener is one listening socket. The mode decides which broker its clients reach.
type listener struct {
	net.Listener
	route *route // the route that it was opened for
}

// listen binds addr, creates a route for it, and starts accepting if the server is running. The caller holds s.mu.
func (s *Server) listen(node int32, name, addr string) (*route, error) {
	if s.stopped {
		return nil, net.ErrClosed
	}
	config := net.ListenConfig{KeepAliveConfig: keepAlive}
	ln, err := config.Listen(s.ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listener %s: %w", name, err)
	}
	port := int32(ln.Addr().(*net.TCPAddr).Port)
	l := &listener{ln, &route{name: name, node: node, told: policy.Endpoint{Host: s.cfg.Advertise, Port: port}}}
	s.listeners[port] = l
	if s.serving { // listeners that were bound earlier are logged when the server starts
		s.log.Info().Str("listener", name).Str("address", ln.Addr().String()).Int32("node", node).Msg("listening for a new broker")
		s.accept(l)
	}
	return l.route, nil
}

// accept starts l's accept loop. The caller holds s.mu.
func (s *Server) accept(l *listener) {
	s.work.Go(func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // running out of file descriptors is not final: other connections may free some
				if !s.quiet(l.route.name, "accept") {
					s.log.Error().Err(err).Str("listener", l.route.name).Msg("accept failed, trying again")
				}
				s.metrics.total.WithLabelValues("client", "accept_error").Inc()
				s.sleep(100 * time.Millisecond)
				continue
			}
			s.work.Go(func() { s.handle(l, c) })
		}
	})
}

func (s *Server) closeListeners() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = false
	for _, l := range s.listeners {
		l.Close()
	}
}

// atPort returns the listener with this port, or nil.
func (s *Server) atPort(port int32) *listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listeners[port]
}

// ListenerInfo describes a listener: its name, its address, and the upstream that it leads to.
type ListenerInfo struct{ Name, Addr, Upstream string }

// Listeners describes all listeners, the bootstrap listener first.
func (s *Server) Listeners() []ListenerInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	var infos []ListenerInfo
	for _, l := range slices.SortedFunc(maps.Values(s.listeners), func(a, b *listener) int { return cmp.Compare(a.route.node, b.route.node) }) {
		infos = append(infos, ListenerInfo{Name: l.route.name, Addr: l.Addr().String(), Upstream: fmt.Sprint(s.targets(l.route))})
	}
	return infos
}

// Addr returns the address of the bootstrap listener.
func (s *Server) Addr() string { return s.Listeners()[0].Addr }

// own reports whether the address that an answer gives for a node belongs to one of our listeners, or to the listener
// that the node will get. If we learnt such an address, we would dial ourselves.
func (s *Server) own(id int32, host string, port int32) bool {
	ip := net.ParseIP(host)
	bind, _, _ := net.SplitHostPort(s.cfg.Bootstrap)
	will, err := s.mode.endpoint(id)
	named := host == will.Host || host == bind || host == "localhost"
	atOurHost := named || isLocal(ip)
	if s.cfg.SNI != nil { // the port is that of a load balancer, so a broker on this machine may have the same
		atOurHost = plainHost(host) == will.Host
	}
	if err == nil && will.Port == port && atOurHost {
		return true
	}
	l := s.atPort(port)
	return l != nil && (named || l.at(ip))
}

// at reports whether a connection to ip, an address of this machine, would reach l.
func (l *listener) at(ip net.IP) bool {
	bound := l.Addr().(*net.TCPAddr).IP
	return bound.Equal(ip) || bound.IsUnspecified() && isLocal(ip)
}

// isLocal reports whether ip is an address of this machine.
func isLocal(ip net.IP) bool {
	addrs, _ := net.InterfaceAddrs() // if this fails, only loopback addresses count
	return ip.IsLoopback() || slices.ContainsFunc(addrs, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// refuseOwn stops the dialler from connecting to one of our own listeners, whatever name has led there. Otherwise the
// proxy would accept, dial itself again, and so on without end.
func (s *Server) refuseOwn(_, addr string, _ syscall.RawConn) error {
	to, _ := netip.ParseAddrPort(addr) // the dialler passes a valid address
	if l := s.atPort(int32(to.Port())); l != nil && l.at(net.IP(to.Addr().WithZone("").AsSlice())) {
		return fmt.Errorf("%s is the proxy's own listener %s", addr, l.route.name)
	}
	return nil
}
