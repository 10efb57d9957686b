package audit

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A laptop has the proxy's configuration, but not its files. On Linux, SSL_CERT_FILE names the system's CAs.
func TestSystemCAsStandInForAnAbsentUpstreamCA(t *testing.T) {
	ca := certgen.NewCA("system")
	server := ca.Server([]string{"127.0.0.1"})
	broker := testkit.Broker(t,
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{must(tls.X509KeyPair(server.Cert, server.Key))}}))
	address := broker.ListenAddrs()[0]
	var requests atomic.Int64
	broker.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		requests.Add(1)
		return nil, nil, false
	})

	systemCAs := clitest.ConfigFile(t, string(ca.Cert))
	absent := filepath.Join(t.TempDir(), "ca.crt")
	for name, c := range map[string]struct {
		upstreamCA, block, more string
		wantTrust               bool
	}{
		"its own tls":               {upstreamCA: absent, block: "{tls: {}}", wantTrust: true},
		"its own tls and address":   {upstreamCA: absent, block: "{bootstrap: [" + address + "], tls: {}}", wantTrust: true},
		"beside kafka_client":       {upstreamCA: absent, block: "{tls: {}}", more: "kafka_client: {tls: {}}", wantTrust: true},
		"no tls":                    {upstreamCA: absent, block: "{}"},
		"no tls, but an address":    {upstreamCA: absent, block: "{bootstrap: [" + address + "]}"},
		"its own absent ca":         {upstreamCA: absent, block: "{tls: {ca: " + absent + "}}"},
		"an existing upstream CA":   {upstreamCA: clitest.ConfigFile(t, string(certgen.NewCA("other").Cert)), block: "{tls: {}}"},
		"an unreadable upstream CA": {upstreamCA: t.TempDir(), block: "{tls: {}}"},
	} {
		file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s], tls: {enabled: true, ca: %s}}\n"+
			"audit: {sinks: [{type: kafka, topic: audit, cluster: %s}]}\n%s", address, c.upstreamCA, c.block, c.more))
		cmd := clitest.Command(t, "audit", "verify", "-c", file, "--from", "kafka:audit")
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+systemCAs)

		before := requests.Load()
		out, _ := cmd.CombinedOutput() // the topic does not exist
		if trusts := requests.Load() > before; trusts != c.wantTrust || (trusts && strings.Contains(string(out), absent)) {
			t.Errorf("%s: got trust in the broker: %v, want %v\n%s", name, trusts, c.wantTrust, out)
		}
	}
}
