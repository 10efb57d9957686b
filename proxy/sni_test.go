package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// sniRig is a server in mode sni, in front of a cluster whose brokers the test can change.
type sniRig struct {
	*Server
	*identities
	heard   *heard
	brokers sync.Map     // port by id
	asked   atomic.Int32 // Metadata requests of the proxy
}

func startSNI(t *testing.T, cfg Config, login bool) *sniRig {
	r := &sniRig{identities: newIdentities(t)}
	r.write("own", r.ca.Server([]string{"*.kafka.test"}))
	r.addBroker(1, "one")
	cfg.SNI, cfg.ClientTLS = &SNI{Domain: "Kafka.test.", Port: 443}, r.clients(certs.ServerOptions{})
	r.Server, r.heard = probed(t, cfg, script(t, func(c peer) {
		for f, err := readFrame(c); err == nil; f, err = readFrame(c) {
			if int16(f[5]) == codec.KeyApiVersions {
				c.Write(reply(apiVersions(3, 1), idOf(f, false)))
				continue
			}
			if strings.Contains(string(f), "ackproxy-probe") {
				if r.asked.Add(1); login {
					return
				}
			}

			m := &kmsg.MetadataResponse{Version: int16(f[7]), ClusterID: new("c")}
			for id, port := range r.brokers.Range {
				m.Brokers = append(m.Brokers, kmsg.MetadataResponseBroker{
					NodeID: id.(int32),
					Host:   "127.0.0.1",
					Port:   port.(int32),
				})
			}
			c.Write(reply(m, idOf(f, false)))
		}
	}))
	return r
}

func scriptPort(t *testing.T, serve func(peer)) int32 {
	return int32(netip.MustParseAddrPort(script(t, serve)).Port())
}

func answersWith(name string) func(peer) {
	return answering(func(f []byte) []byte { return frameOf(append(f[8:12:12], name...)) })
}

func (r *sniRig) addBroker(id int32, name string) {
	r.brokers.Store(id, scriptPort(r.t, answersWith(name)))
}

func (r *sniRig) connect(name string) *tls.Conn {
	return tls.Client(dial(r.t, r.Server), &tls.Config{ServerName: name, RootCAs: r.trusted})
}

func (r *sniRig) broker(id int32) string {
	return answerTo(r.connect(fmt.Sprintf("BROKER-%d.kafka.test", id)), opaque(1, 0))
}

func (r *sniRig) want(id int32, want string) {
	r.t.Helper()
	if got := r.broker(id); got != want {
		r.t.Errorf("broker %d: %q, want %q\n%s", id, got, want, r.heard)
	}
}

func (r *sniRig) metadata() (m kmsg.MetadataResponse) {
	m.Version = 7
	if err := m.ReadFrom(
		[]byte(answerTo(r.connect("bootstrap.kafka.test"), request(kmsg.NewPtrMetadataRequest(), 7, 1)))); err != nil {
		r.t.Fatal(err)
	}
	return m
}

func wantRefused(t *testing.T, s *Server, reason string, n int) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprint(n, " refusals for ", reason), func() bool {
		return testutil.ToFloat64(s.metrics.connectionsRefused.WithLabelValues(reason)) == float64(n)
	})
}

func wantLogged(t *testing.T, log *heard, text string) {
	t.Helper()
	testkit.Eventually(t, "one line with "+text, func() bool { return strings.Count(log.String(), text) == 1 })
}

func TestSNIFollowsTheCluster(t *testing.T) {
	t.Parallel()
	r := startSNI(t, Config{}, false)
	r.want(1, "one")
	if b := r.metadata().Brokers[0]; b.Host != "broker-1.kafka.test" || b.Port != 443 || len(r.Listeners()) != 1 {
		t.Errorf("got broker %+v and listeners %+v, want broker-1.kafka.test:443 and one listener", b, r.Listeners())
	}
	r.want(2147483647, "closed")
	r.addBroker(2147483647, "new")
	r.brokers.Delete(int32(1))
	r.want(2147483647, "new")
	r.want(1, "closed")

	r.brokers.Store(int32(3), int32(testkit.Ports(t, 1)))
	r.want(3, "closed")
	r.addBroker(3, "moved")
	testkit.Eventually(t, "the new address", func() bool { return r.broker(3) == "moved" })
}

func TestSNIRefusesOtherNames(t *testing.T) {
	t.Parallel()
	r := startSNI(t, Config{}, false)
	names := []string{"127.0.0.1", "kafka.test", "1.kafka.test", "broker-01.kafka.test", "broker--1.kafka.test",
		"broker-+1.kafka.test",
		"broker-4294967297.kafka.test", "broker-1.x.kafka.test", "broker-1.kafka.test.x", "broker-1", "a\nb"}

	for _, name := range names {
		if err := r.connect(name).Handshake(); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%q: %v, want a reset", name, err)
		}
	}

	wantRefused(t, r.Server, "missing_name", 1)
	wantRefused(t, r.Server, "unknown_name", len(names)-1)
	wantLogged(t, r.heard, "no server name")
	wantLogged(t, r.heard, "unknown server name")
	r.want(1, "one")
}

func TestSNIDialsOnlyListedBrokers(t *testing.T) {
	t.Parallel()
	other := scriptPort(t, func(peer) { t.Error("a server outside the cluster was dialled") })
	for _, login := range []bool{false, true} {
		r := startSNI(t, Config{HostPattern: "127.0.0.1:{id}"}, login)
		if login {
			r.metadata()
		}
		r.want(other, "closed")
		if r.node(other) != nil {
			t.Error("the name has left a route")
		}
	}
}

func TestSNIWithLogin(t *testing.T) {
	t.Parallel()
	r := startSNI(t, Config{HostPattern: "127.0.0.1:{id}"}, true)
	r.want(scriptPort(t, answersWith("by pattern")), "by pattern")
	r.want(scriptPort(t, func(c peer) {
		if f, _ := readFrame(c); !strings.Contains(string(f), "ackproxy-probe") {
			t.Errorf("bytes of a client have reached a web server: %q", f)
		}
		c.Write([]byte("HTTP/1.1 400\r\n"))
	}), "closed")

	if n := r.asked.Load(); n > 2 {
		t.Errorf("failed authentications at the broker: got %d, want at most 2", n)
	}

	r = startSNI(t, Config{}, true)
	r.want(1, "closed")
	wantLogged(t, r.heard, "set upstream.host_pattern")
	r.metadata()
	r.want(1, "one")
}

func TestSNIHealthCheckWithTLS(t *testing.T) {
	t.Parallel()
	r := startSNI(t, Config{ProxyProtocolFrom: localBalancer}, false)
	var c net.Conn = dial(t, r.Server)
	c.Write([]byte(localHeader))

	secured := tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	if err := secured.Handshake(); err != nil {
		t.Fatal(err)
	}
	if got := answerTo(secured, opaque(1, 0)); got != "closed" {
		t.Errorf("served without a name: %q", got)
	}
	wantNoNoise(t, r.Server, r.heard)
}
