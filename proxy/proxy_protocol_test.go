package proxy

import (
	"crypto/tls"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/admission"
)

var localBalancer = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}

const (
	signatureV2 = "\r\n\r\n\x00\r\nQUIT\n"
	localHeader = signatureV2 + "\x20\x00\x00\x00"
	headerV1    = "PROXY TCP4 192.0.2.1 192.0.2.9 4000 443\r\n"
	// with a TLV
	headerV2 = signatureV2 + "\x21\x11\x00\x10" + "\xc0\x00\x02\x02" + "\xc0\x00\x02\x09" + "\x0f\xa0\x01\xbb" +
		"\xea\x00\x01x"
)

// servedAfter reports whether a request directly behind a header is answered.
func servedAfter(c peer, header string) bool {
	return told(c, append([]byte(header), opaque(1, 0)...)) == 1
}

func TestProxyHeaderNamesTheClient(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]string{
		headerV1: "192.0.2.1:4000", headerV2: "192.0.2.2:4000", localHeader: "", "PROXY UNKNOWN\r\n": "",
		"PROXY TCP6 2001:db8::1 2001:db8::9 4000 443\r\n":           "[2001:db8::1]:4000",
		"PROXY TCP6 ::ffff:192.0.2.1 ::ffff:192.0.2.9 4000 443\r\n": "192.0.2.1:4000",
	} {
		seen := new(recorder)
		s := start(t, Config{
			Upstream:          []string{script(t, saslBroker)},
			ProxyProtocolFrom: localBalancer,
			Observers:         []policy.Observer{seen},
		}, nil)

		c := dial(t, s)
		c.Write([]byte(header[:7]))
		if told(c, append([]byte(header[7:]), shareAck(1, 1, 1)...)) != 1 {
			t.Fatalf("%q: no answer", header)
		}

		balancer := c.LocalAddr().String()
		if want == "" {
			want, balancer = balancer, ""
		}
		if got := seen.seen()[0].Request.Conn; got.Client != want || got.LoadBalancer != balancer {
			t.Errorf("%q: got %+v, want client %q and balancer %q", header, got, want, balancer)
		}
	}
}

func TestProxyHeaderRefused(t *testing.T) {
	t.Parallel()
	s, log := probed(t, Config{ProxyProtocolFrom: localBalancer}, script(t, answering(echo)))
	other := dial(t, s)
	servedAfter(other, headerV1)
	bad := []string{string(opaque(1, 0)), "PROXY TCP4 a b 1 2\r\n", "PROXY " + strings.Repeat("x", 200),
		signatureV2 + "\x21\x11\xff\xff", signatureV2 + "\x31\x11\x00\x00"}
	whole := len(bad)

	for _, header := range []string{headerV1, headerV2} {
		for n := 1; n < len(header); n++ {
			bad = append(bad, header[:n])
		}
	}

	for i, header := range bad {
		c := dial(t, s)
		if c.Write([]byte(header)); i >= whole {
			c.CloseWrite()
		}
		wantReset(t, c)
		if !servedAfter(other, "") {
			t.Fatalf("%q has ended another connection", header)
		}
	}

	wantRefused(t, s, "proxy_header", len(bad))
	wantLogged(t, log, "no valid PROXY header")
}

func TestProxyHeaderSlow(t *testing.T) {
	t.Parallel()
	s, log := probed(t, Config{
		ProxyProtocolFrom: localBalancer,
		HeaderTimeout:     2 * time.Second,
	}, script(t, answering(echo)))

	slow, other := dial(t, s), dial(t, s)
	slow.Write([]byte(signatureV2 + "\x21\x11\x10\x00"))
	servedAfter(other, headerV2)

	for range time.Tick(20 * time.Millisecond) { // progress does not extend the time
		if _, err := slow.Write([]byte{0}); err != nil {
			break
		}
		if !servedAfter(other, "") {
			t.Fatal("another client is not served")
		}
	}

	wantLogged(t, log, "no valid PROXY header: too slow")
	wantRefused(t, s, "proxy_header", 1)
}

func TestProxyHeaderFromAnotherNetwork(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	for server, config := range map[*ClientTLS]*tls.Config{nil: nil, i.clients(certs.ServerOptions{}): i.as()} {
		s, log := probed(t, Config{
			ClientTLS:         server,
			ProxyProtocolFrom: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		}, script(t, answering(echo)))
		if servedAfter(dial(t, s), headerV1) || servedAfter(dial(t, s), headerV2) {
			t.Error("a PROXY header from an untrusted network was accepted")
		}
		wantLogged(t, log, "listen.proxy_protocol.trusted_networks")
		if _, err := reach(t, s, config, opaque(1, 0)); err != nil {
			t.Errorf("a client without a header: %v", err)
		}
	}
}

// wantNoNoise stops the server, so that everything is logged and counted.
func wantNoNoise(t *testing.T, s *Server, log *heard) {
	t.Helper()
	s.Shutdown(t.Context())
	for _, reason := range admission.RefusalLabels {
		wantRefused(t, s, reason, 0)
	}
	if n := testutil.ToFloat64(s.metrics.connectionsTotal.WithLabelValues("broker", "ok")); n > 0 ||
		strings.Contains(log.String(), `"client"`) {
		t.Errorf("got %v connections to brokers, want none and no client logged\n%s", n, log)
	}
}

func TestProxyHealthChecks(t *testing.T) {
	t.Parallel()
	s, log := probed(t, Config{
		ProxyProtocolFrom: localBalancer,
		ConnectionLimits:  ConnectionLimits{PerSecond: 1},
	}, script(t, answering(echo)))

	for _, header := range []string{"", localHeader, "PROXY UNKNOWN\r\n", headerV1, "", localHeader} {
		c := dial(t, s)
		c.Write([]byte(header))
		c.CloseWrite()
		closedBy(c)
	}
	wantNoNoise(t, s, log)
}

// A load balancer on the same machine brings clients from everywhere to a loopback address.
func TestProxyProtocolLendsNoCertificate(t *testing.T) {
	t.Parallel()
	i := newIdentities(t)
	s := start(t, Config{
		ProxyProtocolFrom: localBalancer,
		Upstream:          []string{secureScript(t, i.as(i.ca.Server([]string{"127.0.0.1"})), answering(echo))},
		BrokerTLS:         i.brokers(certs.ClientOptions{Cert: i.path("proxy/tls.crt"), Key: i.path("proxy/tls.key")}),
	}, nil)
	if servedAfter(dial(t, s), headerV1) {
		t.Error("served with the identity of the proxy")
	}

	testkit.Eventually(t, "the reason", func() bool {
		return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("identity")) == 1
	})
}
