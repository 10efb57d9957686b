package demo

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"strconv"
	"sync"
)

// leakDetector searches the connections of all clients for broker addresses. Clients may connect only to the proxy, and
// nothing that they receive may contain the address of a broker in Kafka's format: the host as text, followed by the
// port in four bytes. This finds addresses in all responses, even in those that the proxy does not decode.
type leakDetector struct {
	hosts       [][]byte
	brokers     map[string]bool // host:port
	isProxyAddr func(addr string) bool
	tls         *tls.Config // TLS settings of the clients; nil without TLS

	mu   sync.Mutex
	seen map[addressLeak]bool
}

// addressLeak is a broker address that reached a client.
type addressLeak struct{ client, addr string }

// newLeakDetector returns a detector for these brokers, given as host:port. isProxyAddr reports whether an address
// belongs to the proxy.
func newLeakDetector(brokers []string, isProxyAddr func(addr string) bool) (*leakDetector, error) {
	l := &leakDetector{brokers: map[string]bool{}, isProxyAddr: isProxyAddr, seen: map[addressLeak]bool{}}
	hosts := map[string]bool{}
	for _, b := range brokers {
		host, port, err := net.SplitHostPort(b)
		if err != nil {
			return nil, err
		}
		for _, name := range []string{host, "localhost"} {
			hosts[name] = true
			l.brokers[net.JoinHostPort(name, port)] = true
		}
	}

	for name := range hosts {
		l.hosts = append(l.hosts, []byte(name))
	}
	return l, nil
}

// leakCount returns how many addresses reached clients. Each address counts once for each client.
func (l *leakDetector) leakCount() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(len(l.seen))
}

func (l *leakDetector) recordLeak(client, addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen[addressLeak{client: client, addr: addr}] = true
}

// scanningDialer returns a dialer for a client. If the address does not belong to the proxy, it is reported, but the
// connection is still made.
func (l *leakDetector) scanningDialer(client string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !l.isProxyAddr(addr) {
			l.recordLeak(client, addr)
		}

		var d net.Dialer
		c, err := d.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if l.tls != nil {
			c = tls.Client(c, l.tls)
		}
		return &scannedConn{Conn: c, found: func(addr string) { l.recordLeak(client, addr) }, detector: l}, nil
	}
}

// scannedConn is a connection whose incoming bytes are searched.
type scannedConn struct {
	net.Conn
	detector *leakDetector
	found    func(addr string)
	window   []byte // the end of the previous data, followed by the new data; only the reader uses it
}

// maxAddressBytes is the length of the longest search text with its port.
const maxAddressBytes = 64

// Read implements io.Reader.
func (c *scannedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.window = append(c.window, p[:n]...)
		c.detector.findBrokerAddrs(c.window, c.found)
		c.window = append(c.window[:0], c.window[max(0, len(c.window)-maxAddressBytes):]...)
	}
	return n, err
}

// findBrokerAddrs finds broker addresses in b.
func (l *leakDetector) findBrokerAddrs(b []byte, found func(addr string)) {
	for _, host := range l.hosts {
		for rest := b; ; {
			i := bytes.Index(rest, host)
			if i < 0 {
				break
			}

			rest = rest[i+len(host):]
			if len(rest) < 4 {
				break
			}

			addr := net.JoinHostPort(string(host), strconv.FormatUint(uint64(binary.BigEndian.Uint32(rest)), 10))
			if l.brokers[addr] {
				found(addr)
			}
		}
	}
}
