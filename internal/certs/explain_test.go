package certs

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

func TestExplainHandshake(t *testing.T) {
	ca, other, old := certgen.NewCA("ca"), certgen.NewCA("other"), time.Now().Add(-time.Hour)
	server := broker(t, ca, "a")
	must := server.Clone()
	must.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config, err := server.GetConfigForClient(hello)
		config = config.Clone()
		config.ClientAuth = tls.RequireAndVerifyClientCert
		return config, err
	}

	tls11 := client(ca, "a")
	tls11.MinVersion, tls11.MaxVersion = tls.VersionTLS11, tls.VersionTLS11
	ended := ca.Client("x", certgen.Valid(old.Add(-time.Hour), old))
	const uses = `its certificate is for another use (a client's needs the usage "client auth", a server's "server auth")`
	for _, c := range []struct {
		name               string
		server, client     *tls.Config
		byClient, byServer string
	}{
		{"another name", server, client(ca, "b"), "its certificate is not for b (certificate is valid for a, not b)",
			certificateRefusedText},
		{"unknown CA", server, client(other, "a"),
			"its certificate is signed by a CA that is not trusted here: its issuer is CN=ca", certificateRefusedText},
		{"no certificate", must, client(ca, "a"), "it requires a client certificate (set cert and key)",
			"it sent no certificate, and one is required"},
		{"a client of another CA", server, client(ca, "a", other.Client("x")), certificateRefusedText,
			"its certificate is signed by a CA that is not trusted here: its issuer is CN=other"},
		{"a client's certificate that ended", server, client(ca, "a", ended), certificateRefusedText,
			"its certificate is not valid now: current time "},
		{"a client with a server's certificate", server, client(ca, "a", ca.Server([]string{"b"})),
			certificateRefusedText, uses},
		{"an old version", server, tls11, "it supports neither TLS 1.2 nor TLS 1.3",
			"it supports neither TLS 1.2 nor TLS 1.3"},
	} {
		_, byClient, byServer := handshake(t, c.server, c.client)
		if byClient == nil || byServer == nil {
			t.Fatalf("%s: got the handshake errors %v and %v, want one on both sides", c.name, byClient, byServer)
		}
		if got := Explain(byClient); !strings.HasPrefix(got, c.byClient) {
			t.Errorf("%s, client: got %q for %v, want %q", c.name, got, byClient, c.byClient)
		}
		if got := Explain(byServer); !strings.HasPrefix(got, c.byServer) {
			t.Errorf("%s, server: got %q for %v, want %q", c.name, got, byServer, c.byServer)
		}
	}

	if got := Explain(errors.New("something else")); got != "something else" {
		t.Errorf("Explain of an unknown error: got %q, want its own text", got)
	}
}

func TestExplainPeerWithoutTLS(t *testing.T) {
	ca := certgen.NewCA("ca")
	for first, want := range map[string]string{
		"\x00\x00\x00\x20\x00\x12\x00\x04": "it uses Kafka without TLS",
		"GET / HTTP/1.1":                   "it does not use TLS",
	} {
		near, far := net.Pipe()
		go func() {
			io.WriteString(near, first)
			io.Copy(io.Discard, near)
		}()
		if got := Explain(tls.Server(far, broker(t, ca, "a")).Handshake()); !strings.HasPrefix(got, want) {
			t.Errorf("Explain for a peer that sends %q: got %q, want %q", first, got, want)
		}
		far.Close()
	}

	near, far := net.Pipe()
	go func() {
		far.Read(make([]byte, 1<<16)) // reads the whole first message
		far.Close()
	}()

	if got := Explain(tls.Client(near, client(ca, "a")).Handshake()); !strings.HasPrefix(got,
		"it closed the connection") {
		t.Errorf("Explain for a closed peer: got %q, want \"it closed the connection\"", got)
	}

	near, _ = net.Pipe()
	near.SetDeadline(time.Unix(1, 0))
	if got := Explain(tls.Client(near, client(ca, "a")).Handshake()); !strings.HasPrefix(got,
		"it does not answer the handshake") {
		t.Errorf("Explain for a timeout: got %q, want \"it does not answer the handshake\"", got)
	}
}
