package validate

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// validate shows when certificates expire, and warns about those that can still be used.
func TestValidateCertificates(t *testing.T) {
	ca, now := certgen.NewCA("test"), time.Now()
	for name, c := range map[string]struct {
		pair certgen.Pair
		want string // expected in the warning; empty for none
	}{
		"good": {ca.Server([]string{"127.0.0.1"}), ""},
		"ended": {ca.Server([]string{"127.0.0.1"},
			certgen.Valid(now.Add(-48*time.Hour), now.Add(-time.Hour))), "the certificate in use expired on "},
		"ends soon": {ca.Server([]string{"127.0.0.1"},
			certgen.Valid(now.Add(-80*24*time.Hour), now.Add(24*time.Hour))), "the certificate in use expires on "},
		"of another name": {ca.Server([]string{"kafka.example"}),
			"is not for 127.0.0.1, the address that clients connect to (it is for kafka.example)"},
	} {
		dir := clitest.Keys(t, c.pair)
		file := clitest.ConfigFile(t, fmt.Sprintf("listen: {tls: {cert: %[1]s/tls.crt, key: %[1]s/tls.key}}\n", dir))
		r := clitest.InProcess(t, "validate", "-c", file)
		ends := "listen.tls.cert: the certificate expires on " + c.pair.Leaf.NotAfter.UTC().Format("2006-01-02 15:04")
		if r.Status != 0 || !strings.Contains(r.Out, ends) || (r.Err == "") != (c.want == "") ||
			!strings.Contains(r.Err, c.want) {
			t.Errorf("%s: got %+v, want %q and the warning %q", name, r, ends, c.want)
		}
		if c.want != "" && !strings.HasPrefix(r.Err, "warning: "+file+": listen.tls.cert: ") {
			t.Errorf("%s: got %s, want a warning about listen.tls.cert", name, r.Err)
		}
	}
}

// With --online, validate connects to the brokers with TLS, and names the problem if that fails.
func TestValidateOnlineTLS(t *testing.T) {
	ca := certgen.NewCA("test")
	dir := clitest.Keys(t, ca.Client("ackproxy"))
	if err := os.WriteFile(filepath.Join(dir, "ca.crt"), ca.Cert, 0o600); err != nil {
		t.Fatal(err)
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(ca.Leaf)
	broker := func(name string, auth tls.ClientAuthType, more ...kfake.Opt) string {
		server := ca.Server([]string{name})
		pair, err := tls.X509KeyPair(server.Cert, server.Key)
		if err != nil {
			t.Fatal(err)
		}
		return clitest.Cluster(t, append(more,
			kfake.TLS(&tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: auth, ClientCAs: trusted}))...)
	}

	own := ", cert: " + dir + "/tls.crt, key: " + dir + "/tls.key"
	open, closed := broker("127.0.0.1", tls.NoClientCert), broker("127.0.0.1", tls.RequireAndVerifyClientCert)
	for name, c := range map[string]struct {
		broker, own, want string
		status            int
	}{
		"well": {open, "", "TLS: its certificate expires on ", 0},
		"SASL": {broker("127.0.0.1", tls.NoClientCert, kfake.EnableSASL()), "",
			"reachable, requires SASL", 0},
		"with a certificate":    {closed, own, "upstream.tls.cert: the certificate expires on ", 0},
		"without a certificate": {closed, "", "it requires a client certificate, and ackproxy sent none", 1},
		"another name": {broker("kafka.example", tls.NoClientCert), "",
			"its certificate is not for 127.0.0.1", 1},
		"no TLS there": {clitest.DisconnectingBroker(t), "", "maybe this port does not use TLS", 1},
	} {
		file := clitest.ConfigFile(t,
			fmt.Sprintf("upstream: {bootstrap: [%q], dial_timeout: 5s, tls: {enabled: true, ca: %s/ca.crt%s}}\n",
				c.broker, dir, c.own))

		r := clitest.InProcess(t, "validate", "--online", "-c", file)
		if r.Status != c.status || !strings.Contains(r.Out, c.want) {
			t.Errorf("%s: got %+v, want status %d and %q", name, r, c.status, c.want)
		}

		var v validation
		r = clitest.InProcess(t, "validate", "--online", "-o", "json", "-c", file)
		if err := json.Unmarshal([]byte(r.Out), &v); err != nil ||
			(v.Online[0].CertificateEnds != nil) != (c.status == 0) || (len(v.Certificates) == 1) != (c.own != "") {
			t.Errorf("%s: want the certificates in use in the JSON, got error %v: %s", name, err, r.Out)
		}
	}
}

// Commands that read may use the system's CAs instead. A check of the configuration must not.
func TestAbsentUpstreamCAIsAProblem(t *testing.T) {
	absent := filepath.Join(t.TempDir(), "ca.crt")
	file := clitest.ConfigFile(t, "upstream: {tls: {enabled: true, ca: "+absent+"}}\n"+
		"audit: {sinks: [{type: kafka, topic: audit, cluster: {tls: {}}}]}")
	for _, more := range [][]string{nil, {"--online", "--from", "kafka:audit"}} {
		r := clitest.InProcess(t, append([]string{"validate", "-c", file}, more...)...)
		if r.Status != 2 || !strings.Contains(r.Out, "upstream.tls.ca") {
			t.Errorf("%q: got %+v, want status 2 and a problem with upstream.tls.ca", more, r)
		}
	}
}
