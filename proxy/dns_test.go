package proxy

import (
	"crypto/rand"
	"io"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/fakedns"
)

func TestSlowDNS(t *testing.T) {
	t.Parallel()
	const dialTimeout = 2 * time.Second
	var withholds atomic.Bool
	moved := make(chan struct{})
	resolver := fakedns.Listen(t, "127.0.0.1:0", func(string) fakedns.Response {
		if !withholds.Load() {
			return fakedns.Response{IP: "127.0.0.1", Delay: dialTimeout + dialTimeout/4}
		}
		<-moved
		return fakedns.Response{IP: "127.0.0.2"}
	})

	_, port, _ := net.SplitHostPort(testkit.Broker(t).ListenAddrs()[0])
	log := new(heard)
	upstream := rand.Text() + ".test.:" + port // the process remembers names
	s := start(t, Config{Upstream: []string{upstream}, DialTimeout: dialTimeout, Log: zerolog.New(log)},
		func(s *Server) { s.topology.Resolver = resolver })
	wantResponse := func(client net.Conn, when string) {
		t.Helper()
		if _, err := kafkaclient.RoundTrip(client, "test", new(kmsg.ApiVersionsRequest)); err != nil {
			t.Fatalf("%s: got %v, want a response\n%s", when, err, log)
		}
	}
	connect := func(when string) net.Conn {
		t.Helper()
		client, err := net.Dial("tcp", s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		client.SetDeadline(time.Now().Add(testkit.Patience))
		wantResponse(client, when)
		return client
	}

	confirmed := connect("after a lookup that outlasts the dial timeout")
	if text := log.String(); !strings.Contains(text, "DNS is slow") || strings.Contains(text, "silent") {
		t.Errorf("got the log %s, want it to blame DNS and not the broker", text)
	}

	withholds.Store(true)
	guessed := connect("at the previous address")
	close(moved)
	if _, err := io.ReadAll(guessed); os.IsTimeout(err) {
		t.Error("the connection to the previous address is open after DNS has named another, want it closed")
	}
	wantResponse(confirmed, "on the connection from before the move")
}

func TestFailingDNS(t *testing.T) {
	t.Parallel()
	var response atomic.Pointer[fakedns.Response]
	response.Store(&fakedns.Response{IP: "127.0.0.1"})
	resolver := fakedns.Listen(t, "127.0.0.1:0", func(string) fakedns.Response { return *response.Load() })

	// The broker refuses the clients of one version, as it would refuse those that have meant another broker.
	const misrouted = 2
	broker := testkit.Broker(t)
	broker.ControlKey(kmsg.ApiVersions.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		broker.KeepControl()
		refusal := &kmsg.ApiVersionsResponse{Version: misrouted, ErrorCode: kerr.RebootstrapRequired.Code}
		return refusal, nil, req.GetVersion() == misrouted
	})

	_, port, _ := net.SplitHostPort(broker.ListenAddrs()[0])
	s := start(t, Config{Upstream: []string{rand.Text() + ".test.:" + port}, DialTimeout: testkit.Patience},
		func(s *Server) { s.topology.Resolver = resolver })
	connect := func(version int16) (net.Conn, error) {
		client, err := net.Dial("tcp", s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		client.SetDeadline(time.Now().Add(testkit.Patience))
		_, err = kafkaclient.RoundTrip(client, "test", &kmsg.ApiVersionsRequest{Version: version})
		return client, err
	}

	if _, err := connect(misrouted); err != nil {
		t.Fatalf("while DNS works: got %v, want the broker's refusal", err)
	}

	response.Store(&fakedns.Response{Fails: true})
	testkit.Eventually(t, "a closed connection in place of the refusal", func() bool {
		_, err := connect(misrouted)
		return err != nil
	})
	guessed, err := connect(0)
	if err != nil {
		t.Fatalf("at the previous address: got %v, want a response", err)
	}

	// Until a lookup has failed after the dial, the dial's own lookup could close the connection.
	testkit.Eventually(t, "a failed lookup", func() bool {
		_, err := connect(misrouted)
		return err != nil
	})
	response.Store(&fakedns.Response{IP: "127.0.0.2"})
	if _, err := io.ReadAll(guessed); os.IsTimeout(err) {
		t.Error("the connection to the previous address is open after DNS has named another, want it closed")
	}
}
