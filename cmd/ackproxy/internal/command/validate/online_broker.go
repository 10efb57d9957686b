package validate

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/buildinfo"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// brokerConn is an unauthenticated connection. A broker that requires SASL responds to one ApiVersions and one
// SaslHandshake request on it, and closes it after anything else. Client libraries send ApiVersions themselves, so they
// cannot be used here.
type brokerConn struct {
	net.Conn
	certificateEnds *time.Time // nil without TLS
}

// brokerDialer opens connections to brokers, with the same settings as the proxy.
type brokerDialer struct {
	timeout     time.Duration
	tls         *certs.Client        // nil if brokers do not use TLS
	credentials *kafkaclient.Cluster // ackproxy's own access to these brokers; may be nil
}

func (d brokerDialer) dialBroker(ctx context.Context, address string) (b brokerConn, err error) {
	var certificateEnds *time.Time
	b.Conn, err = failover.DialBalanced(ctx, d.timeout, func(ctx context.Context) (net.Conn, error) {
		c, err := d.dialAndHandshake(ctx, address)
		if secured, ok := c.(*tls.Conn); ok {
			certificateEnds = &secured.ConnectionState().PeerCertificates[0].NotAfter
		}
		return c, err
	})
	if err != nil {
		return b, err
	}

	b.certificateEnds = certificateEnds
	return b, b.SetDeadline(time.Now().Add(d.timeout))
}

func (d brokerDialer) dialAndHandshake(ctx context.Context, address string) (net.Conn, error) {
	c, err := failover.Dial(ctx, &net.Dialer{Timeout: d.timeout}, address)
	if err != nil || d.tls == nil {
		return c, err
	}

	host, _, _ := net.SplitHostPort(address)
	secured := tls.Client(c, d.tls.Config(host))
	_ = c.SetDeadline(time.Now().Add(d.timeout)) // if that fails, so does the handshake

	if err := secured.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, handshakeError{client: d.tls, cause: err}
	}
	return secured, nil
}

// handshakeError explains why a TLS handshake has failed.
type handshakeError struct {
	client *certs.Client
	cause  error
}

func (e handshakeError) Unwrap() error { return e.cause }

func (e handshakeError) Error() string {
	if failover.IsNoResponse(e.cause) {
		return "TLS handshake failed: " + e.cause.Error()
	}
	return "TLS handshake failed: " + certs.ExplainUpstream(e.client, e.cause)
}

// dialAny returns an error unless one broker of a list accepts a connection.
func dialAny(ctx context.Context, list string) error {
	addresses, _, err := (&kafkaclient.Cluster{Bootstrap: []string{list}}).Seeds()
	if err != nil {
		return err
	}
	b, err := failover.First(ctx, addresses, failover.HedgeDelay, brokerDialer{timeout: 10 * time.Second}.dialBroker,
		func(late brokerConn) { late.Close() })
	if err == nil {
		b.Close()
	}
	return err
}

const clientID = "ackproxy-validate"

func (b brokerConn) roundTrip(q kmsg.Request) ([]byte, error) {
	return kafkaclient.RoundTrip(b, clientID, q)
}

// queryAPIVersions asks for the versions and features of a broker. Brokers before Kafka 3.9 do not know version 4 of
// the request, so version 0 is tried next.
func (b brokerConn) queryAPIVersions() (*kmsg.ApiVersionsResponse, error) {
	for _, version := range []int16{4, 0} {
		q := kmsg.NewPtrApiVersionsRequest()
		q.Version = version
		q.ClientSoftwareName = "ackproxy-validate"
		q.ClientSoftwareVersion = buildinfo.KafkaSchema

		body, err := b.roundTrip(q)
		if err != nil {
			return nil, err
		}
		if int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code && version > 0 {
			continue
		}

		resp := q.ResponseKind().(*kmsg.ApiVersionsResponse)
		return resp, resp.ReadFrom(body)
	}

	panic("unreachable")
}

func (b brokerConn) queryMetadata() (*kmsg.MetadataResponse, error) {
	q := kmsg.NewPtrMetadataRequest()
	q.Version = 7
	q.Topics = []kmsg.MetadataRequestTopic{}
	body, err := b.roundTrip(q)
	if err != nil {
		return nil, err
	}
	resp := q.ResponseKind().(*kmsg.MetadataResponse)
	return resp, resp.ReadFrom(body)
}

// querySASLMechanisms returns the SASL mechanisms of a broker, or an error if it requires none.
func (d brokerDialer) querySASLMechanisms(ctx context.Context, address string) ([]string, error) {
	b, err := d.dialBroker(ctx, address)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	return kafkaclient.Mechanisms(b, clientID)
}

func (d brokerDialer) speaksTLS(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	return kafkaclient.SpeaksTLS(ctx, address)
}

// queryMetadataWithCredentials queries one broker with ackproxy's own credentials.
func (d brokerDialer) queryMetadataWithCredentials(
	ctx context.Context,
	address string,
) (*kmsg.MetadataResponse, error) {
	cluster := kafkaclient.Cluster{Bootstrap: []string{address}, TLS: d.credentials.TLS, SASL: d.credentials.SASL}
	options, err := cluster.Options(clientID)
	if err != nil {
		return nil, err
	}

	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()

	ctx, cancel := failover.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	return kafkaclient.Metadata(ctx, client.SeedBrokers()[0])
}
