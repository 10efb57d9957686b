package main

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRenewedClientCertificate(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"PKCS12", "PEM"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			testRenewal(t, format)
		})
	}
}

func testRenewal(t *testing.T, format string) {
	ca := certgen.NewCA("test")
	parse := func(pair certgen.Pair) tls.Certificate {
		parsed, err := tls.X509KeyPair(pair.Cert, pair.Key)
		mustSucceed(t, err)
		return parsed
	}

	var lastClient atomic.Value
	broker := clitest.Cluster(t, kfake.TLS(&tls.Config{
		Certificates: []tls.Certificate{parse(ca.Server([]string{"127.0.0.1"}))},
		ClientAuth:   tls.RequestClientCert,
		VerifyConnection: func(state tls.ConnectionState) error {
			for _, certificate := range state.PeerCertificates {
				lastClient.Store(certificate.Subject.CommonName)
			}
			return nil
		},
	}))

	path := filepath.Join(t.TempDir(), "client.properties")
	oneLine := func(pem []byte) string { return strings.ReplaceAll(string(pem), "\n", " ") }
	writeProperties := func(keyStore string) {
		text := fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SSL\nssl.truststore.certificates=%s\n%s\n",
			broker, oneLine(ca.Cert), keyStore)
		mustSucceed(t, os.WriteFile(path, []byte(text), 0o600))
	}

	issue := func(name string, days int) {
		pair := ca.Client(name, certgen.Valid(time.Now().Add(-time.Hour), time.Now().UTC().AddDate(0, 0, days)))
		if format == "PEM" {
			writeProperties("ssl.keystore.certificate.chain=" + oneLine(pair.Cert) + "\nssl.keystore.key=" +
				oneLine(pair.Key))
			return
		}
		store, err := pkcs12.Modern.Encode(parse(pair).PrivateKey, pair.Leaf, nil, name)
		mustSucceed(t, err)
		mustSucceed(t, os.WriteFile(path+".p12", store, 0o600))
		writeProperties("ssl.keystore.location=client.properties.p12\nssl.keystore.password=" + name)
	}

	issue("old", 3)
	file := clitest.ConfigFile(t, fmt.Sprintf(
		"{kafka_client: {properties: %q}, listen: {bootstrap: '127.0.0.1:0'}, admin: {listen: '127.0.0.1:0'}}", path))
	proxy := clitest.Start(t, "-c", file)
	settings, _ := config.Load(config.Sources{File: file})
	options, err := settings.UpstreamAccess().Options("test")
	mustSucceed(t, err)
	awaitCertificate := func(name, days string) {
		t.Helper()
		testkit.Eventually(t, "the certificate "+name+" at the broker and in the metric", func() bool {
			client, err := kgo.NewClient(options...)
			mustSucceed(t, err)
			defer client.Close()
			mustSucceed(t, client.Ping(t.Context()))
			_, metrics := proxy.Get("/metrics")
			return lastClient.Load() == name && strings.Contains(metrics, `days_left{side="kafka_client"} `+days)
		})
	}

	awaitCertificate("old", "2.9")

	writeProperties("ssl.keystore.location=missing.p12")
	if line := proxy.AwaitLogLine("message", "kafka_client.tls"); !strings.Contains(fmt.Sprint(line), "stay in use") {
		t.Errorf("got the log message %v, want that the previous files stay in use", line)
	}

	awaitCertificate("old", "2.9")

	issue("new", 90)
	awaitCertificate("new", "89.9")
}
