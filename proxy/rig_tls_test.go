package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// peer is a client or a scripted broker, with or without TLS.
type peer interface {
	net.Conn
	CloseWrite() error
	SetLinger(int) error
}

// tlsPeer closes as programs with TLS do: it sends a close_notify, then closes the socket.
type tlsPeer struct {
	*tls.Conn
	tcp    *net.TCPConn
	resets bool
}

func (p *tlsPeer) CloseWrite() error {
	p.Conn.CloseWrite()
	return p.tcp.CloseWrite()
}

func (p *tlsPeer) SetLinger(s int) error {
	p.resets = s == 0
	return p.tcp.SetLinger(s)
}

func (p *tlsPeer) Close() error {
	if p.resets {
		return p.tcp.Close()
	}
	return p.Conn.Close()
}

// configs has the TLS configurations of both sides, with one certificate. They are like those from package certs.
var configs = sync.OnceValue(func() map[relay.Side]*tls.Config {
	ca := certgen.NewCA("test")
	server := ca.Server([]string{"localhost", "127.0.0.1"})
	pair, err := tls.X509KeyPair(server.Cert, server.Key)
	if err != nil {
		panic(err)
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(ca.Leaf)
	return map[relay.Side]*tls.Config{
		// for connections from clients
		relay.Client: {
			Certificates:                []tls.Certificate{pair},
			SessionTicketsDisabled:      true,
			DynamicRecordSizingDisabled: true,
		},
		// for connections to brokers
		relay.Broker: {RootCAs: trusted, ServerName: "localhost", DynamicRecordSizingDisabled: true},
	}
})

// speakTLS makes the server use TLS on the given sides.
func speakTLS(s *Server, ends ...relay.Side) {
	wrap := s.wrapConn
	s.wrapConn = func(c net.Conn) net.Conn {
		end, secure := relay.Broker, relay.ConnectTLS
		if slices.ContainsFunc(s.Listeners(), func(l ListenerInfo) bool { return l.Addr == c.LocalAddr().String() }) {
			end, secure = relay.Client, relay.AcceptTLS
		}

		wrapped := wrap(c)
		if !slices.Contains(ends, end) {
			return wrapped
		}

		ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
		defer cancel()

		t, err := secure(ctx, wrapped, configs()[end])
		if err != nil { // the next read will end the connection
			relay.ResetOnClose(c)
			c.Close()
			return c
		}
		return t
	}
}

func overTLS(t *testing.T, who relay.Side) bool {
	return strings.Contains(t.Name(), string(who)+"-tls")
}

// atClient returns a client's side of a connection to the proxy.
func atClient(t *testing.T, c net.Conn) peer {
	if !overTLS(t, relay.Client) {
		return c.(*net.TCPConn)
	}
	p := &tlsPeer{Conn: tls.Client(c, configs()[relay.Broker]), tcp: c.(*net.TCPConn)}
	go p.Handshake()
	return p
}

// atBroker returns a broker's side of a connection, or nil if the proxy closed it during the handshake.
func atBroker(t *testing.T, c net.Conn) peer {
	if !overTLS(t, relay.Broker) {
		return c.(*net.TCPConn)
	}
	p := &tlsPeer{Conn: tls.Server(c, configs()[relay.Client]), tcp: c.(*net.TCPConn)}
	if p.Handshake() != nil {
		return nil
	}
	return p
}

func clientOpts(t *testing.T) []kgo.Opt {
	if !overTLS(t, relay.Client) {
		return nil
	}
	return []kgo.Opt{kgo.DialTLSConfig(configs()[relay.Broker])}
}

func brokerOpts(t *testing.T) []kfake.Opt {
	if !overTLS(t, relay.Broker) {
		return nil
	}
	return []kfake.Opt{kfake.TLS(configs()[relay.Client])}
}
