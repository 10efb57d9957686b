package proxy

import (
	"encoding/hex"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// foreignBytes has the first bytes of other protocols, the text for the log, and the label for the metric.
var foreignBytes = []struct{ bytes, words, kind string }{
	{"\x16\x03\x01\x01\x28\x01\x00\x01", "TLS ClientHello on a plaintext listener", "tls"},
	{"\x16\x03\x03\x01\x7a\x01\x00\x01", "TLS ClientHello on a plaintext listener", "tls"},
	{"\x15\x03\x03\x00\x02\x02\x46", "TLS alert", "tls"},
	{"GET / HTTP/1.1\r\nHost: kafka\r\n\r\n", "HTTP request", "http"},
	{"POST /topics HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"PUT / HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"HEAD / HTTP/1.0\r\n\r\n", "HTTP request", "http"},
	{"OPTIONS * HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"DELETE / HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"PATCH / HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"CONNECT kafka:9092 HTTP/1.1\r\n\r\n", "HTTP request", "http"},
	{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "HTTP/2", "http"},
	{"HTTP/1.1 400 Bad Request\r\n\r\n", "HTTP response", "http"},
	{"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", "PROXY protocol header but it is not enabled on this listener", "proxy"},
	{"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c", "PROXY protocol header but it is not enabled on this listener", "proxy"},
	{"SSH-2.0-OpenSSH_9.6\r\n", "SSH", "ssh"},
}

// TestNotKafka sends bytes of other protocols, from a client or a broker. The connection ends, and nothing is passed
// on. The log names the protocol once, and each case is counted.
func TestNotKafka(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		for _, f := range foreignBytes {
			for _, from := range []relay.Side{relay.Client, relay.Broker} {
				heardOf, passed := new(heard), make(chan int, 2)
				addr := script(t, func(c peer) {
					if from == relay.Broker {
						readFrame(c)
						c.Write([]byte(f.bytes))
					}
					p, _ := io.ReadAll(c)
					select {
					case passed <- len(p):
					case <-t.Context().Done(): // a client of another test may still dial a port that it once knew
					}
				})

				s := start(t, Config{Upstream: []string{addr}, Log: zerolog.New(heardOf).Level(zerolog.WarnLevel)}, src)
				for range 2 {
					c := dial(t, s)
					if from == relay.Client {
						c.Write([]byte(f.bytes))
					} else {
						c.Write(opaque(1, 0))
					}
					if p, err := closedBy(c); err != nil || len(p) > 0 {
						t.Errorf("%q from the %s: %v, the client got %q", f.bytes, from, err, p)
					}

					testkit.Eventually(t, "the end of the broker's connection", func() bool { return len(passed) > 0 })
					if n := <-passed; n > 0 {
						t.Errorf("%q from the %s: the broker got %d bytes", f.bytes, from, n)
					}
				}

				testkit.Eventually(t, "both counted", func() bool {
					return testutil.ToFloat64(s.metrics.nonKafka.WithLabelValues(f.kind)) == 2
				})
				testkit.Eventually(t, "a line in the log", func() bool { return heardOf.String() != "" })
				testkit.Eventually(t, "both connections gone", func() bool {
					s.mu.Lock()
					defer s.mu.Unlock()
					return len(s.conns) == 0
				})

				if text := heardOf.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, f.words) ||
					!strings.Contains(text, "from the "+string(from)) {
					t.Errorf("%q from the %s: logged %s, want one message with the side and %q",
						f.bytes, from, text, f.words)
				}
			}
		}
	})
}

// The log has one line for each peer: one for each client host, and one for the broker behind both.
func TestNotKafkaPeers(t *testing.T) {
	t.Parallel()
	hosts := []string{"127.0.0.1", testkit.LoopbackHost("127.0.0.2"), "127.0.0.1"}
	clients := 2
	if hosts[1] == hosts[0] {
		clients = 1
	}

	for from, want := range map[relay.Side]int{relay.Client: clients, relay.Broker: 1} {
		log := new(heard)
		s := start(t, Config{Upstream: []string{script(t, func(c peer) {
			readFrame(c)
			c.Write([]byte("HTTP/1.1 400 Bad Request\r\n"))
		})}, Log: zerolog.New(log).Level(zerolog.WarnLevel)}, nil)

		first := opaque(1, 0)
		if from == relay.Client {
			first = []byte("GET / HTTP/1.1\r\n")
		}

		for _, host := range hosts {
			d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
			c, err := d.Dial("tcp", s.Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Minute))
			c.Write(first)
			closedBy(c)
		}

		testkit.Eventually(t, "all counted", func() bool {
			return testutil.ToFloat64(s.metrics.nonKafka.WithLabelValues("http")) == 3
		})
		testkit.Eventually(t, "all gone", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.conns) == 0 })

		if n := strings.Count(log.String(), "\n"); n != want {
			t.Errorf("from the %s: %d lines, want %d: %s", from, n, want, log)
		}
	}
}

// The first bytes of Kafka clients and brokers are never mistaken for another protocol. Later bytes are not checked at
// all.
func TestKafkaIsKafka(t *testing.T) {
	t.Parallel()
	for _, g := range frametest.Golden(t) {
		if err := frames.Sniff(g.Bytes, relay.Client); err != nil {
			t.Errorf("%s: %v", g.Name, err)
		}
	}

	first, _ := hex.DecodeString("00000013271100000000000200056170702d31deadbeef")
	get := frameOf(append(opaque(3, 0)[4:], "GET / HTTP/1.1"...))
	s := start(t, Config{Upstream: []string{script(t, answering(echo))}}, nil)
	if n := told(dial(t, s), first, get, opaque(5, 4)); n != 3 {
		t.Errorf("responses: got %d, want 3", n)
	}
}

// A probe that connects and closes, possibly after a few bytes, causes no warning.
func TestProbes(t *testing.T) {
	t.Parallel()
	log := new(heard)
	s := start(t, Config{
		Upstream: []string{script(t, func(c peer) { io.Copy(io.Discard, c) })},
		Log:      zerolog.New(log).Level(zerolog.WarnLevel),
	}, nil)

	for _, text := range []string{"", "G", "\x16\x03"} {
		c := dial(t, s)
		c.Write([]byte(text))
		c.CloseWrite()
		if _, err := closedBy(c); err != nil {
			t.Error(err)
		}
	}

	testkit.Eventually(t, "all gone", func() bool { s.mu.Lock(); defer s.mu.Unlock(); return len(s.conns) == 0 })
	if log.String() != "" {
		t.Errorf("log: got %s, want nothing", log)
	}
}
