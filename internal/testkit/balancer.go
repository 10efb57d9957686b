package testkit

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"
)

// HangUp is how a balancer treats a connection whose broker is dead.
type HangUp string

// The ways to hang up.
const (
	AtOnce       HangUp = "at once"
	WithReset    HangUp = "with a reset"
	AfterRequest HangUp = "after the first request" // with TLS, the balancer does the handshake
	AfterAnswer  HangUp = "after the first answer"  // as a mesh does that answers ApiVersions itself
)

// HangUps has all ways to hang up.
var HangUps = []HangUp{AtOnce, WithReset, AfterRequest, AfterAnswer}

// Balancer forwards connections to a broker until the test ends. After kill, it accepts them and hangs up. With a TLS
// configuration, it speaks TLS to both sides.
func Balancer(t testing.TB, broker string, tlsConfig *tls.Config, way HangUp) (address string, kill func()) {
	t.Helper()
	var dead atomic.Bool
	return startBalancer(t, broker, tlsConfig, way, dead.Load), func() { dead.Store(true) }
}

// BalancerWithDeadBrokers is like Balancer, but has three brokers in turn, of which only the last one lives.
func BalancerWithDeadBrokers(t testing.TB, broker string, tlsConfig *tls.Config, way HangUp) (address string) {
	t.Helper()
	var connections int
	return startBalancer(t, broker, tlsConfig, way, func() bool {
		connections++
		return connections%3 != 0
	})
}

func startBalancer(
	t testing.TB,
	broker string,
	tlsConfig *tls.Config,
	way HangUp,
	nextIsDead func() bool,
) (address string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			var now HangUp
			if nextIsDead() {
				now = way
			}
			go forwardOrHangUp(client, broker, tlsConfig, now)
		}
	}()
	return listener.Addr().String()
}

// forwardOrHangUp serves one connection. An error only ends it, which its client sees.
func forwardOrHangUp(client net.Conn, address string, tlsConfig *tls.Config, way HangUp) {
	defer client.Close()
	if way == WithReset {
		_ = client.(*net.TCPConn).SetLinger(0)
	}
	if way == AtOnce || way == WithReset {
		return
	}

	broker, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer broker.Close()

	if tlsConfig != nil {
		client = tls.Server(client, tlsConfig)
		broker = tls.Client(broker, tlsConfig)
	}

	switch way {
	case AfterRequest:
		copyFrame(io.Discard, client)
	case AfterAnswer:
		copyFrame(broker, client)
		copyFrame(client, broker)
	default:
		go func() {
			defer broker.Close()
			_, _ = io.Copy(broker, client)
		}()
		_, _ = io.Copy(client, broker)
	}
}

func copyFrame(to io.Writer, from io.Reader) {
	var size uint32
	if binary.Read(io.TeeReader(from, to), binary.BigEndian, &size) == nil {
		_, _ = io.CopyN(to, from, int64(size))
	}
}
