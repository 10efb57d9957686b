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

// lookout searches the connections of all clients for broker addresses. Clients may connect only to the proxy, and
// nothing that they receive may contain the address of a broker in Kafka's format: the host as text, followed by the
// port in four bytes. This finds addresses in all responses, even in those that the proxy does not decode.
type lookout struct {
	hosts   [][]byte
	brokers map[string]bool // host:port
	own     func(addr string) bool
	tls     *tls.Config // TLS settings of the clients; nil without TLS

	mu   sync.Mutex
	seen map[escape]bool
}

// escape is a broker address that reached a client.
type escape struct{ client, addr string }

// newLookout returns a detector for these brokers, given as host:port. isProxyAddr reports whether an address belongs to the proxy.
func newLookout(brokers []string, own func(addr string) bool) (*lookout, error) {
	l := &lookout{brokers: map[string]bool{}, own: own, seen: map[escape]bool{}}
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

// escapes returns how many addresses reached clients. Each address counts once for each client.
func (l *lookout) escapes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int64(len(l.seen))
}

func (l *lookout) report(client, addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen[escape{client, addr}] = true
}

// dialer returns a dialer for a client. If the address does not belong to the proxy, it is reported, but the connection
// is still made.
func (l *lookout) dialer(client string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !l.own(addr) {
			l.report(client, addr)
		}
		var d net.Dialer
		c, err := d.DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if l.tls != nil {
			c = tls.Client(c, l.tls)
		}
		return &watched{Conn: c, found: func(addr string) { l.report(client, addr) }, lookout: l}, nil
	}
}

// watched is a connection whose incoming bytes are searched.
type watched struct {
	net.Conn
	lookout *lookout
	found   func(addr string)
	window  []byte // the end of the previous data, followed by the new data; only the reader uses it
}

// longest is the length of the longest search text with its port.
const longest = 64

// Read implements io.Reader.
func (w *watched) Read(p []byte) (int, error) {
	n, err := w.Conn.Read(p)
	if n > 0 {
		w.window = append(w.window, p[:n]...)
		w.lookout.search(w.window, w.found)
		w.window = append(w.window[:0], w.window[max(0, len(w.window)-longest):]...)
	}
	return n, err
}

// search finds broker addresses in b.
func (l *lookout) search(b []byte, found func(addr string)) {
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
