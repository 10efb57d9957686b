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

// askedBroker is an unauthenticated connection. A broker that requires SASL responds to one ApiVersions and one SaslHandshake request on it, and closes it after anything else. Client libraries send ApiVersions themselves, so they cannot be used here.
type askedBroker struct {
	net.Conn
	certificateEnds *time.Time // nil without TLS
}

// asker opens connections to brokers, with the same settings as the proxy.
type asker struct {
	timeout time.Duration
	tls     *certs.Client        // nil if brokers do not use TLS
	own     *kafkaclient.Cluster // ackproxy's own access to these brokers; may be nil
}

func (a asker) dial(ctx context.Context, address string) (b askedBroker, err error) {
	var certificateEnds *time.Time
	b.Conn, err = failover.DialBalanced(ctx, a.timeout, func(ctx context.Context) (net.Conn, error) {
		c, err := a.connect(ctx, address)
		if secured, ok := c.(*tls.Conn); ok {
			certificateEnds = &secured.ConnectionState().PeerCertificates[0].NotAfter
		}
		return c, err
	})
	if err != nil {
		return b, err
	}
	b.certificateEnds = certificateEnds
	return b, b.SetDeadline(time.Now().Add(a.timeout))
}

func (a asker) connect(ctx context.Context, address string) (net.Conn, error) {
	c, err := failover.Dial(ctx, &net.Dialer{Timeout: a.timeout}, address)
	if err != nil || a.tls == nil {
		return c, err
	}
	host, _, _ := net.SplitHostPort(address)
	secured := tls.Client(c, a.tls.Config(host))
	_ = c.SetDeadline(time.Now().Add(a.timeout)) // if that fails, so does the handshake
	if err := secured.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, handshakeError{client: a.tls, cause: err}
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
	if failover.IsSilence(e.cause) {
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
	b, err := failover.First(ctx, addresses, failover.HedgeDelay, asker{timeout: 10 * time.Second}.dial, func(late askedBroker) { late.Close() })
	if err == nil {
		b.Close()
	}
	return err
}

const clientID = "ackproxy-validate"

func (b askedBroker) ask(q kmsg.Request) ([]byte, error) {
	return kafkaclient.RoundTrip(b, clientID, q)
}

// versions asks for the versions and features of a broker. Brokers before Kafka 3.9 do not know version 4 of the
// request, so version 0 is tried next.
func (b askedBroker) versions() (*kmsg.ApiVersionsResponse, error) {
	for _, version := range []int16{4, 0} {
		q := kmsg.NewPtrApiVersionsRequest()
		q.Version = version
		q.ClientSoftwareName = "ackproxy-validate"
		q.ClientSoftwareVersion = buildinfo.KafkaSchema
		body, err := b.ask(q)
		if err != nil {
			return nil, err
		}
		if int16(binary.BigEndian.Uint16(body)) == kerr.UnsupportedVersion.Code && version > 0 {
			continue
		}
		answer := q.ResponseKind().(*kmsg.ApiVersionsResponse)
		return answer, answer.ReadFrom(body)
	}
	panic("unreachable")
}

func (b askedBroker) metadata() (*kmsg.MetadataResponse, error) {
	q := kmsg.NewPtrMetadataRequest()
	q.Version = 7
	q.Topics = []kmsg.MetadataRequestTopic{}
	body, err := b.ask(q)
	if err != nil {
		return nil, err
	}
	answer := q.ResponseKind().(*kmsg.MetadataResponse)
	return answer, answer.ReadFrom(body)
}

// mechanisms returns the SASL mechanisms of a broker, or an error if it requires none.
func (a asker) mechanisms(ctx context.Context, address string) ([]string, error) {
	b, err := a.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	return kafkaclient.Mechanisms(b, clientID)
}

func (a asker) speaksTLS(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	return kafkaclient.SpeaksTLS(ctx, address)
}

// ownMetadata queries one broker with ackproxy's own credentials.
func (a asker) ownMetadata(ctx context.Context, address string) (*kmsg.MetadataResponse, error) {
	cluster := kafkaclient.Cluster{Bootstrap: []string{address}, TLS: a.own.TLS, SASL: a.own.SASL}
	options, err := cluster.Options(clientID)
	if err != nil {
		return nil, err
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, readerTime)
	defer cancel()
	return kafkaclient.Metadata(ctx, client.SeedBrokers()[0])
}
