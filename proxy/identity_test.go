package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy/internal/admission"
)

// identities has the files and certificates for a test in which both sides use TLS.
type identities struct {
	t       *testing.T
	ca      *certgen.CA
	dir     string
	trusted *x509.CertPool
}

func newIdentities(t *testing.T) *identities {
	i := &identities{t: t, ca: certgen.NewCA("test"), dir: t.TempDir(), trusted: x509.NewCertPool()}
	i.trusted.AddCert(i.ca.Leaf)
	i.write("ca.crt", i.ca.Cert)
	i.write("own", i.ca.Server([]string{"127.0.0.1"}))
	i.write("proxy", i.ca.Client("ackproxy"))
	return i
}

func (i *identities) path(name string) string { return filepath.Join(i.dir, name) }

// write creates a file, or a directory with a certificate and its key.
func (i *identities) write(name string, what any) {
	i.t.Helper()
	path := i.path(name)
	var err error
	if pair, ok := what.(certgen.Pair); ok {
		if err = os.MkdirAll(path, 0o700); err == nil {
			err = pair.Write(path)
		}
	} else {
		err = os.WriteFile(path, what.([]byte), 0o600)
	}

	if err != nil {
		i.t.Fatal(err)
	}
}

// clients returns the configuration for TLS with clients.
func (i *identities) clients(o certs.ServerOptions) *ClientTLS {
	i.t.Helper()
	o.Cert, o.Key = i.path("own/tls.crt"), i.path("own/tls.key")
	server, err := certs.NewServer(o)
	if err != nil {
		i.t.Fatal(err)
	}
	return &ClientTLS{Certs: server}
}

// brokers returns the configuration for TLS with brokers.
func (i *identities) brokers(o certs.ClientOptions) *certs.Client {
	i.t.Helper()
	o.CA = i.path("ca.crt")
	client, err := certs.NewClient(o)
	if err != nil {
		i.t.Fatal(err)
	}
	return client
}

// as returns a TLS configuration for a client or a broker with these certificates.
func (i *identities) as(pairs ...certgen.Pair) *tls.Config {
	config := &tls.Config{RootCAs: i.trusted, ClientCAs: i.trusted, ServerName: "127.0.0.1"}
	for _, p := range pairs {
		pair, err := tls.X509KeyPair(p.Cert, p.Key)
		if err != nil {
			i.t.Fatal(err)
		}
		config.Certificates = append(config.Certificates, pair)
	}
	return config
}

// secureScript starts a scripted broker that speaks TLS.
func secureScript(t *testing.T, config *tls.Config, serve func(peer)) string {
	return script(t, func(c peer) {
		p := &tlsPeer{Conn: tls.Server(c, config), tcp: c.(*net.TCPConn)}
		if p.Handshake() == nil {
			serve(p)
		}
	})
}

// reach sends a request, with TLS if config is not nil. It returns the response, or the error that ended the
// connection.
func reach(t *testing.T, s *Server, config *tls.Config, request []byte) ([]byte, error) {
	t.Helper()
	var c net.Conn = dial(t, s)
	if config != nil {
		c = tls.Client(c, config)
	}
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	return readFrame(c)
}

// If the TLS handshake with a client fails, the log says why.
func TestClientsTurnedAway(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	stranger, revoked := certgen.NewCA("stranger"), i.ca.Client("mallory")
	i.write("crl", i.ca.CRL(time.Now().Add(time.Hour), revoked))
	past := certgen.Valid(time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
	elsewhere := i.as()
	elsewhere.ServerName = "kafka.example"
	distrustful := i.as()
	foreign := i.as(stranger.Client("alice"))

	// the client ignores which certificates the proxy asks for
	foreign.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &foreign.Certificates[0], nil
	}
	distrustful.RootCAs = x509.NewCertPool()

	for _, c := range []struct {
		name   string
		config *tls.Config // nil: without TLS
		first  []byte
		want   string
	}{
		{"without a certificate", i.as(), opaque(1, 0), "it sent no certificate, and one is required"},
		{"revoked", i.as(revoked), opaque(1, 0), "the client's certificate is revoked: CN=mallory"},
		{"ended", i.as(i.ca.Client("late", past)), opaque(1, 0), "its certificate is not valid now"},
		{"of another CA", i.as(stranger.Client("alice")), opaque(1, 0),
			"it has none, or none that a CA in client_ca has signed"},
		{"of another CA, shown", foreign, opaque(1, 0),
			"signed by a CA that is not trusted here: its issuer is CN=stranger"},
		{"a server's", i.as(i.ca.Server([]string{"alice"})), opaque(1, 0), "its certificate is for another use"},
		{"expects another name", elsewhere, opaque(1, 0), "it refuses our certificate"},
		{"knows not our CA", distrustful, opaque(1, 0), "it refuses our certificate"},
		{"without TLS", nil, opaque(1, 0), "it uses Kafka without TLS (set security.protocol=SSL or SASL_SSL there)"},
		{"HTTP", nil, []byte("GET / HTTP/1.1\r\n\r\n"), "HTTP request"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel() // each case waits for the delay after a failed handshake
			log := new(heard)
			s := start(t, Config{
				Upstream: []string{script(t, answering(echo))},
				Log:      zerolog.New(log).Level(zerolog.WarnLevel),
				ClientTLS: i.clients(certs.ServerOptions{
					ClientAuth: certs.Require,
					ClientCA:   i.path("ca.crt"),
					CRL:        i.path("crl"),
				}),
			}, nil)
			if f, err := reach(t, s, c.config, c.first); err == nil {
				t.Errorf("got response %q, want the client refused", f)
			}

			testkit.Eventually(t, "a line in the log", func() bool { return log.String() != "" })
			if text := log.String(); !strings.Contains(text, c.want) || !strings.Contains(text, "client refused") ||
				strings.Count(text, "\n") != 1 {
				t.Errorf("log: got %q, want one refusal with %q", text, c.want)
			}
			if n := testutil.ToFloat64(s.metrics.connectionsTotal.WithLabelValues("client", "tls_error")); n != 1 {
				t.Errorf("tls_error count: got %v, want 1", n)
			}
		})
	}
}

// When our certificate has expired, clients are reset, so that they try again until it is renewed.
func TestExpiredCertificate(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	i.write("own",
		i.ca.Server([]string{"127.0.0.1"}, certgen.Valid(time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))))

	s := start(t, Config{
		Upstream:  []string{script(t, answering(echo))},
		Log:       zerolog.New(new(heard)),
		ClientTLS: i.clients(certs.ServerOptions{}),
	}, nil)
	if _, err := reach(t, s, i.as(), opaque(1, 0)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got error %v, want a reset", err)
	}
}

// A client without TLS would read a TLS alert as the size of a frame. The Java client would then try to allocate that
// much memory.
func TestNoAlertWithoutTLS(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	s := start(t, Config{
		Upstream:  []string{script(t, answering(echo))},
		Log:       zerolog.New(new(heard)),
		ClientTLS: i.clients(certs.ServerOptions{}),
	}, nil)

	c := dial(t, s)
	c.Write(opaque(1, 0))
	if got, err := closedBy(c); err != nil || len(got) > 0 {
		t.Errorf("got error %v and bytes %q, want a close without an alert", err, got)
	}
}

// If the TLS handshake with a broker fails, the log says why, and the client is reset. Some clients would give up for
// good after an alert or a clean close.
func TestBrokersWithoutTLS(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	good := i.as(i.ca.Server([]string{"127.0.0.1"}))
	demanding := good.Clone()
	demanding.ClientAuth = tls.RequireAndVerifyClientCert

	answer := func(c peer) { answering(echo)(c) }
	for _, c := range []struct {
		name   string
		broker string
		tls    *certs.Client
		want   string
	}{
		{"another name", secureScript(t, i.as(i.ca.Server([]string{"kafka.example"})), answer),
			i.brokers(certs.ClientOptions{}), "its certificate is not for 127.0.0.1"},
		{"another CA", secureScript(t, i.as(certgen.NewCA("stranger").Server([]string{"127.0.0.1"})), answer),
			i.brokers(certs.ClientOptions{}), "signed by a CA that is not trusted here: its issuer is CN=stranger"},
		{"wants a certificate", secureScript(t, demanding, answer), i.brokers(certs.ClientOptions{}),
			"it requires a client certificate"},
		{"no TLS", script(t, func(c peer) {
			io.ReadFull(c, make([]byte, 4))
		}), i.brokers(certs.ClientOptions{}), "maybe this port does not use TLS"},
		{"away", "127.0.0.1:1", i.brokers(certs.ClientOptions{}), "upstream not reached"},
		{"TLS is off", script(t, func(c peer) {
			readFrame(c)
			c.Write([]byte("\x15\x03\x03\x00\x02\x02\x46"))
		}), nil, "upstream.tls.enabled"},
	} {
		t.Run(c.name, func(t *testing.T) {
			log := new(heard)
			s := start(t, Config{Upstream: []string{c.broker}, Log: zerolog.New(log).Level(zerolog.WarnLevel),
				ClientTLS: i.clients(certs.ServerOptions{}), BrokerTLS: c.tls}, nil)
			_, err := reach(t, s, i.as(), opaque(1, 0))
			if c.tls != nil && !errors.Is(err, syscall.ECONNRESET) || err == nil {
				t.Errorf("the client saw %v, not a reset", err)
			}
			testkit.Eventually(t, "a line in the log", func() bool { return log.String() != "" })
			if text := log.String(); !strings.Contains(text, c.want) || strings.Count(text, "\n") != 1 {
				t.Errorf("log: got %q, want one message with %q", text, c.want)
			}
		})
	}
}

// A client without a certificate for the broker gets no connection. It never gets the certificate of another client. A
// client with one is known to the broker.
func TestPrincipals(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	i.write("alice", i.ca.Client("alice"))
	config, seen := i.as(i.ca.Server([]string{"127.0.0.1"})), make(chan string, 10)
	config.ClientAuth = tls.RequireAndVerifyClientCert
	broker := secureScript(t, config, func(c peer) {
		seen <- c.(*tlsPeer).ConnectionState().PeerCertificates[0].Subject.CommonName
		answering(echo)(c)
	})

	log, clients := new(heard), i.clients(certs.ServerOptions{ClientAuth: certs.Require, ClientCA: i.path("ca.crt")})
	clients.Rules, _ = certs.ParseRules("RULE:^CN=(.*)$/$1/")
	s := start(t, Config{Upstream: []string{broker}, Log: zerolog.New(log).Level(zerolog.WarnLevel), ClientTLS: clients,
		BrokerTLS: i.brokers(certs.ClientOptions{
			Cert:       i.path("proxy/tls.crt"),
			Key:        i.path("proxy/tls.key"),
			Principals: i.dir,
		})}, nil)
	if _, err := reach(t, s, i.as(i.ca.Client("alice")), opaque(1, 0)); err != nil {
		t.Error(err)
	}
	if name := <-seen; name != "alice" {
		t.Errorf("the broker saw %s, want alice", name)
	}

	if _, err := reach(t, s, i.as(i.ca.Client("bob")), opaque(1, 0)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got error %v, want a reset", err)
	}

	testkit.Eventually(t, "a line in the log", func() bool { return log.String() != "" })
	if text := log.String(); !strings.Contains(text, "there is no certificate for User:bob") ||
		!strings.Contains(text, i.path("bob")) || len(seen) > 0 {
		t.Errorf("got log %q and %d broker connections, want bob's missing certificate logged and none",
			text, len(seen))
	}
}

// With optional TLS, clients with and without TLS use the same port, and those without are counted. A client that only
// connects causes no warning.
func TestOptionalTLS(t *testing.T) {
	t.Parallel()
	i, log := newIdentities(t), new(heard)
	clients := i.clients(certs.ServerOptions{})
	clients.Optional = true

	s := start(t, Config{
		Upstream:  []string{script(t, answering(echo))},
		Log:       zerolog.New(log).Level(zerolog.WarnLevel),
		ClientTLS: clients,
	}, nil)

	for _, config := range []*tls.Config{nil, i.as(), nil} {
		if _, err := reach(t, s, config, opaque(1, 0)); err != nil {
			t.Error(err)
		}
	}

	if n := testutil.ToFloat64(s.metrics.connectionsTotal.WithLabelValues("client", "without_tls")); n != 2 {
		t.Errorf("without_tls count: got %v, want 2", n)
	}

	probe := dial(t, s)
	probe.CloseWrite()
	closedBy(probe)

	if log.String() != "" {
		t.Errorf("log: got %s, want nothing", log)
	}
}

// If brokers see the proxy's own certificate, clients from other machines must log in before they are served.
func TestProxyCertificateRequiresLogin(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	own := i.brokers(certs.ClientOptions{Cert: i.path("proxy/tls.crt"), Key: i.path("proxy/tls.key")})
	for address, lends := range map[string]bool{
		"127.0.0.1:1":     false,
		"localhost:1":     false,
		"[::1]:1":         false,
		":1":              true,
		"0.0.0.0:1":       true,
		"kafka.example:1": true,
	} {
		if c := (&Config{Bootstrap: address, BrokerTLS: own}); c.sharesCertificate() != lends {
			t.Errorf("%s: sharesCertificate() = %v, want %v", address, !lends, lends)
		}
	}

	seen, log := make(chan struct{}), new(heard)
	broker := secureScript(t, i.as(i.ca.Server([]string{"127.0.0.1"})), func(c peer) {
		saslBroker(c)
		seen <- struct{}{}
	})

	s := start(t, Config{
		Upstream:  []string{broker},
		Log:       zerolog.New(log).Level(zerolog.WarnLevel),
		BrokerTLS: own,
	}, func(s *Server) { s.sharesCertificate = true })

	versions := request(kmsg.NewPtrApiVersionsRequest(), 0, 1)
	login := func(user string) [][]byte {
		return [][]byte{versions, handshake("PLAIN", 1), token(2, "\x00"+user+"\x00"+secret)}
	}
	for _, c := range []struct {
		frames [][]byte
		served int
	}{
		{[][]byte{versions, opaque(2, 0)}, 1},
		{[][]byte{shareAck(2, 1, 1)}, 0},
		{append(login("wrong"), opaque(2, 0)), 3},
		{append(login("settled"), opaque(2, 0)), 3}, // the response of a broker without SASL
		{append(login("alice"), opaque(2, 0), shareAck(3, 1, 1)), 5},
	} {
		client := dial(t, s)
		if n := told(client, c.frames...); n != c.served {
			t.Errorf("responses: got %d, want %d", n, c.served)
		}
		client.Close()
		<-seen
	}

	testkit.Eventually(t, "all gone", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.conns) == 0 })
	if text := log.String(); strings.Count(text, "clients must authenticate with SASL first") != 1 {
		t.Errorf("log: got %q, want the advice to use SASL once", text)
	}
	if n := testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("identity")); n != 4 {
		t.Errorf("connections closed for identity: got %v, want 4", n)
	}
}

// Clients that do not continue their handshake, or that fail, do not keep out others with the same address. They can be
// behind the same load balancer.
func TestStalledHandshakes(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	s := start(t, Config{Upstream: []string{script(t, answering(echo))}, Log: zerolog.New(new(heard)),
		ConnectionLimits: ConnectionLimits{Total: 1000}, ClientTLS: i.clients(certs.ServerOptions{})}, nil)
	for n := range 3 * admission.MaxHandshakes {
		c := dial(t, s)
		c.Write([]byte("\x16\x03\x01\x01\x00\x01")[:n%7]) // the beginning of a ClientHello
	}

	testkit.Eventually(t, "all have come", func() bool {
		return s.admission.TrackedEntries() > 3*admission.MaxHandshakes
	})
	if _, err := reach(t, s, i.as(), opaque(1, 0)); err != nil {
		t.Error(err)
	}
}

// A client can make the proxy keep only a limited part of a handshake.
func TestEndlessHandshake(t *testing.T) {
	t.Parallel()
	i, log := newIdentities(t), new(heard)
	clients := i.clients(certs.ServerOptions{ClientAuth: certs.Want, ClientCA: i.path("ca.crt")})
	clients.Rules, _ = certs.ParseRules()
	s := start(t, Config{
		Upstream:  []string{script(t, answering(echo))},
		Log:       zerolog.New(log).Level(zerolog.WarnLevel),
		ClientTLS: clients,
	}, nil)

	large := i.as(i.ca.Client("alice"))
	for len(large.Certificates[0].Certificate) < 200 {
		large.Certificates[0].Certificate = append(large.Certificates[0].Certificate, i.ca.Leaf.Raw)
	}

	if _, err := reach(t, s, large, opaque(1, 0)); err == nil {
		t.Error("a client with an oversized handshake was served")
	}

	testkit.Eventually(t, "a line in the log", func() bool { return log.String() != "" })
	if text := log.String(); !strings.Contains(text, "more than 65536 bytes") {
		t.Errorf("log: got %q, want the limit of 65536 bytes named", text)
	}
}
