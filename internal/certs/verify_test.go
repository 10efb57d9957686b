package certs

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/util/files/filestest"
)

// connect returns why a client that trusts the bundle refuses a server, or "".
func connect(t *testing.T, bundle []byte, server certgen.Pair, host string) string {
	t.Helper()
	c, err := NewClient(ClientOptions{CA: write(t, filepath.Join(t.TempDir(), "ca"), bundle)})
	if err != nil {
		return err.Error()
	}

	cert, err := tls.X509KeyPair(server.Cert, server.Key)
	if err != nil {
		t.Fatal(err)
	}
	if _, err, _ := handshake(t, &tls.Config{Certificates: []tls.Certificate{cert}}, c.Config(host)); err != nil {
		return Explain(err)
	}
	return ""
}

func TestCommonName(t *testing.T) {
	ca, b1 := certgen.NewCA("private"), []string{"b1"}
	only := func(c *x509.Certificate) { c.DNSNames, c.IPAddresses = nil, nil }
	constrained := &certgen.CA{Pair: ca.Server([]string{"constrained"}, only, func(c *x509.Certificate) {
		c.IsCA, c.KeyUsage, c.PermittedDNSDomains = true, x509.KeyUsageCertSign, []string{"example.com"}
	})}

	for name, c := range map[string]struct {
		server     certgen.Pair
		host, want string
	}{
		"name":         {ca.Server(b1, only), "B1", ""},
		"address":      {ca.Server([]string{"127.0.0.1"}, only), "127.0.0.1", ""},
		"wildcard":     {ca.Server([]string{"*.kafka.test"}, only), "b1.kafka.test", ""},
		"intermediate": {ca.CA("second").Server(b1, only), "b1", ""},
		"other name":   {ca.Server(b1, only), "b2", "not for b2"},
		"other CA":     {certgen.NewCA("other").Server(b1, only), "b1", "not trusted"},
		"expired": {ca.Server(b1, only, certgen.Valid(time.Unix(0, 0), time.Unix(1, 0))), "b1",
			"not valid now"},
		"of a client": {ca.Client("b1"), "b1", "another use"},
		"alternative wins": {ca.Server(b1, func(c *x509.Certificate) {
			c.DNSNames = []string{"b2"}
		}), "b1", "not for b1"},
		"name constraints": {constrained.Server(b1, only), "b1", "name constraints"},
	} {
		if got := connect(t, ca.Cert, c.server, c.host); !strings.Contains(got, c.want) ||
			(got == "") != (c.want == "") {
			t.Errorf("%s: got the handshake error %q, want %q", name, got, c.want)
		}
	}

	system, err := NewClient(ClientOptions{})
	if err != nil || system.Config("b1").InsecureSkipVerify {
		t.Errorf("the authorities of the system need the standard check: %v", err)
	}
}

func TestEveryCAOfABundleCounts(t *testing.T) {
	first, second := certgen.NewCA("first"), certgen.NewCA("second")
	a, b := string(first.Cert), string(second.Cert)
	forms := filestest.Forms(a + b)
	forms["two marks"] = []byte("\ufeff" + a + "\ufeff" + b)
	forms["no line end between"] = []byte(strings.TrimSpace(a) + b)
	forms["indented"] = []byte(strings.ReplaceAll("\n"+a, "\n", "\n    ") + b)
	forms["one line"] = []byte(strings.ReplaceAll(a+b, "\n", " "))
	forms["appended in UTF-16"] = append([]byte(a), filestest.Forms(b)["UTF-16LE with CRLF"]...)

	for name, bundle := range forms {
		for _, ca := range []*certgen.CA{first, second} {
			if got := connect(t, bundle, ca.Server([]string{"b1"}), "b1"); got != "" {
				t.Errorf("bundle %s: got the handshake error %q, want none", name, got)
			}
		}
	}
}
