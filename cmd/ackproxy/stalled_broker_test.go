package main

import (
	"io"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

func TestStalledBrokerGetsFewHandshakes(t *testing.T) {
	t.Parallel()
	relay, err := slowrelay.Listen("127.0.0.1:0", testkit.UnusedAddress(t), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer relay.Close()
	relay.SetDelays(slowrelay.Delays{Handshake: time.Hour})

	config := "upstream: {tls: {enabled: true}}\naudit: {sinks: ['kafka:audit']}\npolicies: [{name: dlq, builtin: dlq}]"
	proxy := clitest.Start(t, "-c", clitest.ConfigFile(t, config), "--upstream", relay.Addr())
	go io.Copy(io.Discard, proxy.Out)
	proxy.AwaitLogLine("message", "a broker is silent")

	const period = 8 * time.Second // a slow machine only lowers the count
	before := relay.Connections()
	time.Sleep(period)
	if handshakes := relay.Connections() - before; handshakes > 4 {
		t.Errorf("the proxy, the audit and the DLQ began %d handshakes in %v, want at most 4", handshakes, period)
	}
}
