package main

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// startStalledBroker accepts connections, and never responds. A connection counts as a handshake once it has sent a
// byte, because of two probes that dial at once, the slower one closes its connection unused.
func startStalledBroker(t *testing.T) (address string, handshakes *atomic.Int32) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(t, err)
	t.Cleanup(func() { listener.Close() })

	handshakes = new(atomic.Int32)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				if _, err := conn.Read(make([]byte, 1)); err == nil {
					handshakes.Add(1)
					io.Copy(io.Discard, conn)
				}
			}()
		}
	}()
	return listener.Addr().String(), handshakes
}

func TestStalledBrokerGetsFewHandshakes(t *testing.T) {
	t.Parallel()
	address, handshakes := startStalledBroker(t)

	config := "upstream: {tls: {enabled: true}}\naudit: {sinks: ['kafka:audit']}\npolicies: [{name: dlq, builtin: dlq}]"
	proxy := clitest.Start(t, "-c", clitest.ConfigFile(t, config), "--upstream", address)
	go io.Copy(io.Discard, proxy.Out)
	proxy.AwaitLogLine("message", "a broker is silent")
	testkit.Eventually(t, "a first handshake", func() bool { return handshakes.Load() > 0 })

	const period = 8 * time.Second
	before := handshakes.Load()
	time.Sleep(period)
	if begun := handshakes.Load() - before; begun > 4 {
		t.Errorf("the proxy, the audit and the DLQ began %d handshakes in %v, want at most 4", begun, period)
	}
}
