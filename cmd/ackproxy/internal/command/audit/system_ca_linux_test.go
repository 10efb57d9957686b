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

// The path of a CA may have a typo, or exist only on the proxy's machine. On Linux, SSL_CERT_FILE names the
// system's CAs.
func TestSystemCAsNeverStandInForAnAbsentCA(t *testing.T) {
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
		upstreamCA, block, more, variable string
		wantTrust                         bool
	}{
		"its own tls":               {upstreamCA: absent, block: "{tls: {}}"},
		"its own tls and address":   {upstreamCA: absent, block: "{bootstrap: [" + address + "], tls: {}}"},
		"beside kafka_client":       {upstreamCA: absent, block: "{tls: {}}", more: "kafka_client: {tls: {}}"},
		"no tls":                    {upstreamCA: absent, block: "{}"},
		"no tls, but an address":    {upstreamCA: absent, block: "{bootstrap: [" + address + "]}"},
		"its own absent ca":         {upstreamCA: absent, block: "{tls: {ca: " + absent + "}}"},
		"an existing upstream CA":   {upstreamCA: clitest.ConfigFile(t, string(certgen.NewCA("other").Cert)), block: "{tls: {}}"},
		"an unreadable upstream CA": {upstreamCA: t.TempDir(), block: "{tls: {}}"},
		"a CA in the variable":      {upstreamCA: absent, block: "{tls: {}}", variable: systemCAs, wantTrust: true},
		"no CA is named":            {upstreamCA: `""`, block: "{tls: {}}", wantTrust: true},
	} {
		file := clitest.ConfigFile(t, fmt.Sprintf("upstream: {bootstrap: [%s], tls: {enabled: true, ca: %s}}\n"+
			"audit: {sinks: [{type: kafka, topic: audit, cluster: %s}]}\n%s", address, c.upstreamCA, c.block, c.more))
		cmd := clitest.Command(t, "audit", "verify", "-c", file, "--from", "kafka:audit")
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+systemCAs, "ACKPROXY_UPSTREAM_TLS_CA="+c.variable)

		before := requests.Load()
		out, _ := cmd.CombinedOutput() // the topic does not exist
		if trusts := requests.Load() > before; trusts != c.wantTrust {
			t.Errorf("%s: got trust in the broker: %v, want %v\n%s", name, trusts, c.wantTrust, out)
		}
		if want := c.upstreamCA == absent && !c.wantTrust; strings.Contains(string(out), absent) != want {
			t.Errorf("%s: want the absent file in the output: %v, got\n%s", name, want, out)
		}
	}
}
