package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var caSeries = regexp.MustCompile(`side="\w+_ca",subject="[^"]*"} \d+`)

func TestExpiringCAIsAnnounced(t *testing.T) {
	t.Parallel()
	now := time.Now().UTC()
	root := certgen.NewCA("brokers")
	lasting := func(name string, from, until int) *certgen.CA {
		return certgen.NewCA(name).Renewed(now.AddDate(0, 0, from), now.AddDate(0, 0, until))
	}
	pair := root.Server([]string{"127.0.0.1"})
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	mustSucceed(t, err)
	broker := clitest.Cluster(t, kfake.TLS(&tls.Config{Certificates: []tls.Certificate{certificate}}))

	dir := t.TempDir()
	write := func(name string, content []byte) string {
		mustSucceed(t, os.WriteFile(filepath.Join(dir, name+".new"), content, 0o600))
		mustSucceed(t, os.Rename(filepath.Join(dir, name+".new"), filepath.Join(dir, name)))
		return filepath.Join(dir, name)
	}
	trust := func(days int) {
		bundle := []*x509.Certificate{root.Renewed(now.AddDate(-1, 0, 0), now.AddDate(0, 0, days)).Leaf, lasting("other", -1, 900).Leaf}
		store, err := pkcs12.Modern.EncodeTrustStore(bundle, "secret")
		mustSucceed(t, err)
		write("trust.p12", store)
	}
	trust(365)
	properties := write("client.properties", []byte("bootstrap.servers="+broker+
		"\nsecurity.protocol=SSL\nssl.truststore.location=trust.p12\nssl.truststore.password=secret"))
	file := clitest.ConfigFile(t, fmt.Sprintf(`{kafka_client: {properties: %q}, listen: {bootstrap: '127.0.0.1:0'},
  admin: {listen: '127.0.0.1:0'}, policies: [{name: dlq, builtin: dlq, config: {clusters: {
    a: {bootstrap: [%q], tls: {ca: %q}}, b: {bootstrap: [%[2]q], tls: {ca: %[4]q}}}}}]}`,
		properties, testkit.UnusedAddress(t), write("a.crt", lasting("yearly", -300, 100).Cert), write("b.crt", lasting("daily", -1, 1).Cert)))

	proxy := clitest.Start(t, "-c", file)
	awaitSeries := func(want ...string) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprint("only the series ", want), func() bool {
			_, metrics := proxy.Get("/metrics")
			return slices.Equal(caSeries.FindAllString(metrics, -1), want)
		})
	}
	const yearly = `side="kafka_client_ca",subject="CN=yearly"} 99`
	awaitSeries(yearly, `side="upstream_ca",subject="CN=brokers"} 364`)

	trust(5)
	awaitSeries(yearly, `side="upstream_ca",subject="CN=brokers"} 4`)
	warning := "CN=brokers in " + filepath.Join(dir, "trust.p12") + " expires on"
	proxy.AwaitLogLine("error", warning)

	only := clitest.ConfigFile(t, fmt.Sprintf("kafka_client: {properties: %q}", properties))
	result := clitest.RunWithStdin("", "validate", "--online", "-c", only)
	if result.Status != 0 || strings.Count(result.Err, warning) != 1 {
		t.Errorf("validate: got %+v, want the exit code 0, and one warning with the CA and its file", result)
	}
}
