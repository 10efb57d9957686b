package kafkaclient

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

type connectFunc = func(ctx context.Context, address string) (net.Conn, error)

// transport opens connections to brokers, with or without TLS.
type transport struct {
	tls *tlsConfigs // nil for plaintext
}

// probeSharingKey is the transport's failover.Config.Transport.
func (t transport) probeSharingKey() string {
	if t.tls == nil {
		return certs.TransportKey(nil)
	}
	return certs.TransportKey(t.tls.unwatched)
}

func (t transport) dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return failover.Dialer{TCP: &net.Dialer{Timeout: dialTimeout}, VerifiesTLS: t.tls != nil}.Dial(ctx, address)
}

// dialProbe connects, and leaves the TLS handshake to the first write.
func (t transport) dialProbe(ctx context.Context, address string) (net.Conn, error) {
	socket, err := t.dialTCP(ctx, address)
	if err != nil || t.tls == nil {
		return socket, err
	}
	return t.wrapTLS(socket, address), nil
}

func (t transport) newConnector(address string) failover.Connector {
	connector := failover.Connector{Dial: t.dialTCP}
	if t.tls != nil {
		connector.Handshake = func(ctx context.Context, socket net.Conn) (net.Conn, error) {
			conn := t.wrapTLS(socket, address)
			if err := conn.HandshakeContext(ctx); err != nil {
				return nil, err
			}
			return conn, nil
		}
	}
	return connector
}

func (t transport) wrapTLS(socket net.Conn, address string) *tls.Conn {
	host, _, _ := net.SplitHostPort(address) // it was dialled, so it is valid
	return tls.Client(socket, t.tls.Config(host))
}
