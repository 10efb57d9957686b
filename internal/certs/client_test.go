package certs

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// broker returns the configuration of a server with these names, which asks for client certificates.
func broker(t *testing.T, ca *certgen.CA, names ...string) *tls.Config {
	t.Helper()
	dir := t.TempDir()
	writePair(t, dir, ca.Server(names))

	s, err := NewServer(ServerOptions{
		Cert:       dir + "/tls.crt",
		Key:        dir + "/tls.key",
		ClientAuth: Want,
		ClientCA:   write(t, dir+"/ca.crt", ca.Cert),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.Config()
}

func who(state tls.ConnectionState) string {
	if len(state.PeerCertificates) == 0 {
		return "nobody"
	}
	return state.PeerCertificates[0].Subject.CommonName
}

func TestClientUsesNewFiles(t *testing.T) {
	ca, next, dir, clock, heard := certgen.NewCA("ca"), certgen.NewCA("next"), t.TempDir(), newClock(), &heard{}
	writePair(t, dir, ca.Client("first"))
	c, err := newClient(ClientOptions{
		CA:   write(t, dir+"/ca.crt", ca.Cert),
		Cert: dir + "/tls.crt",
		Key:  dir + "/tls.key",
		Tell: heard.tell,
	}, Extras{}, nil, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	check := func(ca *certgen.CA, want string) {
		t.Helper()
		if state, err, _ := handshake(t, broker(t, ca, "b1"), c.Config("b1")); err != nil || who(state) != want {
			t.Errorf("client certificate: got %s, %v, want %s", who(state), err, want)
		}
	}

	check(ca, "first")
	writePair(t, dir, ca.Client("second"))
	clock.add(fileCheckInterval)
	check(ca, "second")
	writePair(t, dir, ca.Server([]string{"third"}))
	clock.add(fileCheckInterval)
	check(ca, "second")
	heard.take(t, "/tls.crt is not for clients (ask for the usage \"client auth\"); the previous files stay in use")
	writePair(t, dir, next.Client("fourth"))
	write(t, dir+"/ca.crt", next.Cert)
	clock.add(fileCheckInterval)
	check(next, "fourth")

	if _, err, _ := handshake(t, broker(t, ca, "b1"), c.Config("b1")); err == nil {
		t.Error("a CA that is no longer there is trusted")
	}
}

func TestClientVerifiesTheServer(t *testing.T) {
	ca, dir := certgen.NewCA("ca"), t.TempDir()
	file := write(t, dir+"/ca.crt", ca.Cert)
	for _, c := range []struct {
		options ClientOptions
		broker  *tls.Config
		host    string
		want    string
	}{
		{ClientOptions{CA: file}, broker(t, ca, "b1"), "b1", ""},
		{ClientOptions{CA: file}, broker(t, ca, "127.0.0.1"), "127.0.0.1", ""},
		{ClientOptions{CA: file}, broker(t, ca, "b1"), "b2", "certificate is valid for b1, not b2"},
		{ClientOptions{CA: file, ServerName: "b1"}, broker(t, ca, "b1"), "b2", ""},
		{ClientOptions{CA: file}, broker(t, ca, "b1"), "", "either ServerName or InsecureSkipVerify must be specified"},
		{ClientOptions{CA: file}, broker(t, certgen.NewCA("ca"), "b1"), "b1", "unknown authority"},
		{ClientOptions{}, broker(t, ca, "b1"), "b1", "unknown authority"},
	} {
		client, err := NewClient(c.options)
		if err != nil {
			t.Fatal(err)
		}
		if _, err, _ := handshake(t, c.broker, client.Config(c.host)); (err == nil) != (c.want == "") ||
			err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v, %q: got %v, want %q", c.options, c.host, err, c.want)
		}
	}
}

func TestEachPrincipalHasACertificate(t *testing.T) {
	ca, dir := certgen.NewCA("ca"), t.TempDir()
	writePair(t, dir, ca.Client("proxy"))
	o := ClientOptions{
		CA:         write(t, dir+"/ca.crt", ca.Cert),
		Cert:       dir + "/tls.crt",
		Key:        dir + "/tls.key",
		Principals: dir + "/principals",
	}

	for name, pair := range map[string]certgen.Pair{
		"alice": ca.Client("alice"), "CN%3Dbob%2CO%3DA%20%2F%20B": ca.Client("bob"), "%2E.": ca.Client("dots"),
		"carol": ca.Client("carol", certgen.Valid(time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))),
	} {
		if err := os.MkdirAll(filepath.Join(o.Principals, name), 0o700); err != nil {
			t.Fatal(err)
		}
		writePair(t, filepath.Join(o.Principals, name), pair)
	}

	c, err := NewClient(o)
	if err != nil {
		t.Fatal(err)
	}

	for principal, want := range map[string]string{
		"User:alice":               "alice",
		"User:CN=bob,O=A / B":      "bob",
		"User:..":                  "dots",
		"User:../principals/alice": "there is no certificate for User:../principals/alice (put ",
		"User:mallory": "principals: there is no certificate for User:mallory (put tls.crt and tls.key into " +
			o.Principals + "/mallory)",
		"User:carol": "/carol/tls.crt expired on ",
		"User:":      "there is no certificate for User:",
		"":           "there is no certificate for an unknown client",
	} {
		config, err := c.ConfigFor(principal, "b1")
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("ConfigFor(%s): got the error %v, want %s", principal, err, want)
			}
			continue
		}
		if state, err, _ := handshake(t, broker(t, ca, "b1"), config); err != nil || who(state) != want {
			t.Errorf("certificate for %s: got %s, %v, want %s", principal, who(state), err, want)
		}
	}

	writePair(t, o.Principals+"/alice", ca.Client("alice 2"))
	config, err := c.ConfigFor("User:alice", "b1")
	if err != nil {
		t.Fatal(err)
	}
	if state, _, _ := handshake(t, broker(t, ca, "b1"), config); who(state) != "alice 2" {
		t.Errorf("%s, want the newest certificate", who(state))
	}
	if state, _, _ := handshake(t, broker(t, ca, "b1"), c.Config("b1")); who(state) != "proxy" {
		t.Errorf("%s, want the proxy's own certificate", who(state))
	}
}

func TestMissing(t *testing.T) {
	ca := certgen.NewCA("ca")
	wildcard := ca.Server([]string{"*.kafka.example", "::1"}).Leaf
	if got := UncoveredNames(wildcard,
		[]string{"bootstrap.kafka.example", "broker-1.kafka.example", "::1"}); got != nil {
		t.Errorf("uncovered names: got %q, want none", got)
	}
	if got := UncoveredNames(wildcard, []string{"kafka.example", "a.b.kafka.example", "127.0.0.1"}); len(got) != 3 {
		t.Errorf("uncovered names: got %q, want all 3", got)
	}

	onlyCommonName := ca.Server([]string{"a"}, func(t *x509.Certificate) { t.DNSNames = nil }).Leaf
	if got := UncoveredNames(onlyCommonName, []string{"a"}); len(got) != 1 {
		t.Errorf("uncovered names with only a common name: got %q, want 1", got)
	}
}

func TestInvalidClientOptions(t *testing.T) {
	dir := t.TempDir()
	for want, o := range map[string]ClientOptions{
		"cert: cert and key belong together":              {Cert: dir},
		"principals: " + dir + "/none is not a directory": {Principals: dir + "/none"},
		"ca: the file cannot be read: ":                   {CA: dir},
		"ca: there is no certificate in ":                 {CA: write(t, dir+"/empty", nil)},
	} {
		if _, err := NewClient(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestStartWithExpiredCertificate checks that there is only a warning, and that the next certificate is used.
func TestStartWithExpiredCertificate(t *testing.T) {
	dir, ca := t.TempDir(), certgen.NewCA("ca")
	old := time.Now().Add(-48 * time.Hour)
	writePair(t, dir, ca.Client("alice", certgen.Valid(old, old.Add(time.Hour))))

	var told []error
	options := ClientOptions{
		Cert: filepath.Join(dir, "tls.crt"),
		Key:  filepath.Join(dir, "tls.key"),
		Tell: func(err error) { told = append(told, err) },
	}
	if _, err := NewClient(options); err != nil || len(told) != 1 || !strings.Contains(told[0].Error(), "expired on") {
		t.Errorf("NewClient: got the error %v and the warnings %v, want only one warning about the expiry", err, told)
	}
	if _, err := NewServer(ServerOptions{Cert: options.Cert, Key: options.Key}); err == nil ||
		!strings.Contains(err.Error(), "is not for servers") {
		t.Errorf("NewServer with a client certificate: got %v, want \"is not for servers\"", err)
	}
}
