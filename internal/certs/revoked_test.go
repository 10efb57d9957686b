package certs

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

func TestClientCertificates(t *testing.T) {
	ca, other, dir := certgen.NewCA("ca"), certgen.NewCA("other"), t.TempDir()
	writePair(t, dir, ca.Server([]string{"a"}))
	between := ca.CA("between")
	alice, bob, deep := ca.Client("alice"), ca.Client("bob"), between.Client("deep")
	authorities := write(t, dir+"/ca.crt", append(ca.Cert, between.Cert...))
	next := time.Now().Add(time.Hour)

	lists := write(t, dir+"/crl.pem", append(ca.CRL(next, bob), between.CRL(next, deep)...))
	old := time.Now().Add(-time.Hour)
	for _, c := range []struct {
		name          string
		shows         []certgen.Pair
		want, require string // expected error of the server
	}{
		{"none", nil, "", "tls: client didn't provide a certificate"},
		{"a good one", []certgen.Pair{alice}, "", ""},
		{"revoked", []certgen.Pair{bob}, "the client's certificate is revoked: CN=bob",
			"the client's certificate is revoked: CN=bob"},
		{"revoked by another CA", []certgen.Pair{deep}, "revoked: CN=deep", "revoked: CN=deep"},
		{"unknown CA", []certgen.Pair{other.Client("alice")}, "unknown authority", "unknown authority"},
		{"ended", []certgen.Pair{ca.Client("alice", certgen.Valid(old.Add(-time.Hour), old))}, "has expired",
			"has expired"},
		{"a server's", []certgen.Pair{ca.Server([]string{"b"})}, "incompatible key usage", "incompatible key usage"},
	} {
		for auth, want := range map[ClientAuth]string{None: "", Want: c.want, Require: c.require} {
			o := ServerOptions{Cert: dir + "/tls.crt", Key: dir + "/tls.key", ClientAuth: auth}
			if auth != None {
				o.ClientCA, o.CRL = authorities, lists
			}

			s, err := NewServer(o)
			if err != nil {
				t.Fatal(err)
			}

			for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
				config := client(ca, "a", c.shows...)
				config.MaxVersion = version
				seen, clientErr, serverErr := handshake(t, s.Config(), config)
				if want == "" && (clientErr != nil || serverErr != nil ||
					(len(seen.VerifiedChains) > 0) != (auth != None && c.shows != nil)) {
					t.Errorf("%s, client auth %d: got %v, %v and %d chains, want success, with a chain only for a requested certificate",
						c.name, auth, clientErr, serverErr, len(seen.VerifiedChains))
				}
				if want != "" && (clientErr == nil || serverErr == nil || !strings.Contains(serverErr.Error(), want)) {
					t.Errorf("%s, %d: client %v, server %v, want %s", c.name, auth, clientErr, serverErr, want)
				}
			}
		}
	}
}

func TestRevocationLists(t *testing.T) {
	ca, dir, clock, heard := certgen.NewCA("ca"), t.TempDir(), newClock(), &heard{}
	writePair(t, dir, ca.Server([]string{"a"}))
	alice, bob := ca.Client("alice"), ca.Client("bob")
	next := clock.now().Add(time.Hour)
	o := ServerOptions{Cert: dir + "/tls.crt", Key: dir + "/tls.key", ClientAuth: Require, Tell: heard.tell,
		ClientCA: write(t, dir+"/ca.crt", ca.Cert), CRL: write(t, dir+"/crl", ca.CRL(next, bob))}

	s, err := newServer(o, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	refused := func(pair certgen.Pair) bool {
		_, err, _ := handshake(t, s.Config(), client(ca, "a", pair))
		return err != nil
	}

	check := func(when string, aliceToo bool) {
		t.Helper()
		if refused(alice) != aliceToo || !refused(bob) {
			t.Errorf("%s: alice refused: %v, want %v; bob refused: %v", when, refused(alice), aliceToo, refused(bob))
		}
	}

	check("at first", false)
	write(t, o.CRL, certgen.NewCA("ca").CRL(next, alice)) // same name, but another key
	clock.add(fileCheckInterval)
	check("after a forged list", false)
	heard.take(t,
		"is not signed by a CA in client_ca, but by CN=ca (add that certificate to client_ca); the previous files stay in use")

	renewed := ca.Server([]string{"a"})
	writePair(t, dir, renewed)
	clock.add(fileCheckInterval)

	if !s.store.refreshedSnapshot().pair.Leaf.Equal(renewed.Leaf) {
		t.Error("a broken list holds up a good certificate")
	}

	write(t, o.CRL, ca.CRL(next, bob))
	clock.set(next.Add(time.Second))
	check("after the end of the list", false)
	heard.take(t, "certificates that were revoked later are still accepted (publish a new one)")
	write(t, o.CRL, ca.CRL(next.Add(time.Hour), alice, bob))
	clock.add(fileCheckInterval)
	check("with the next list", true)
	heard.take(t)
}

func TestNoSessionIsResumed(t *testing.T) {
	ca := certgen.NewCA("ca")
	server := broker(t, ca, "a")
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		config := client(ca, "a", ca.Client("alice"))
		config.MaxVersion, config.ClientSessionCache = version, tls.NewLRUClientSessionCache(1)
		for range 2 {
			if seen, err, _ := handshake(t, server, config); err != nil || seen.DidResume {
				t.Errorf("TLS version %x: got resumed %v, %v, want a full handshake", version, seen.DidResume, err)
			}
		}
	}
}
