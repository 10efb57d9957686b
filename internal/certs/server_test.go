package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

func TestBadFilesAreNotUsed(t *testing.T) {
	ca, dir, clock, heard := certgen.NewCA("ca"), t.TempDir(), newClock(), &heard{}
	names := []string{"kafka.example", "broker-1.kafka.example", "127.0.0.1"}
	first := ca.Server(names)
	writePair(t, dir, first)

	s, err := newServer(ServerOptions{
		Cert:  dir + "/tls.crt",
		Key:   dir + "/tls.key",
		Names: names,
		Tell:  heard.tell,
	}, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	shown := func() *x509.Certificate {
		var cert *x509.Certificate
		config := client(ca, names[0])
		config.VerifyConnection = func(state tls.ConnectionState) error { cert = state.PeerCertificates[0]; return nil }
		if _, err, _ := handshake(t, s.Config(), config); err != nil {
			t.Fatal(err)
		}
		return cert
	}

	soon, day := time.Now().Add(time.Hour), 24*time.Hour
	for _, c := range []struct {
		bad  certgen.Pair
		want string
	}{
		{certgen.Pair{Cert: ca.Server(names).Cert, Key: first.Key}, "/tls.key does not belong to "},
		{certgen.Pair{Cert: []byte("x"), Key: first.Key}, "cert: there is no certificate in "},
		{certgen.Pair{Cert: first.Cert, Key: []byte("x")}, "key: there is no private key in "},
		{ca.Server(names, certgen.Valid(soon.Add(-day), soon.Add(-2*time.Hour))), "/tls.crt expired on "},
		{ca.Server(names, certgen.Valid(soon, soon.Add(day))), "/tls.crt is not valid before "},
		{ca.Server(names[:2]),
			"/tls.crt is not for 127.0.0.1, the address that clients connect to (it is for kafka.example, broker-1.kafka.example); the previous files stay in use"},
		{ca.Client("kafka.example"), "/tls.crt is not for servers"},
	} {
		writePair(t, dir, c.bad)
		clock.add(fileCheckInterval - 1)
		heard.take(t) // too early for the next check
		clock.add(1)
		for range 2 {
			if !shown().Equal(first.Leaf) {
				t.Errorf("%s: the server changed its certificate, want it to keep the first", c.want)
			}
			clock.add(reloadRetryInterval)
		}
		heard.take(t, c.want)
	}

	second := ca.Server(names)
	writePair(t, dir, second)
	clock.add(fileCheckInterval)

	if !shown().Equal(second.Leaf) {
		t.Error("the new certificate is not shown")
	}
	if status := s.Status(); !status.Expires.Equal(second.Leaf.NotAfter) || status.Problems != nil {
		t.Errorf("status: got %+v, want the second certificate's expiry and no problems", status)
	}
	if err := os.Remove(dir + "/tls.key"); err != nil {
		t.Fatal(err)
	}

	clock.add(fileCheckInterval)
	if !shown().Equal(second.Leaf) {
		t.Error("after its files were removed, the server changed its certificate, want it to keep the second")
	}
	heard.take(t, "key: the file cannot be read: open ")
}

func TestCertificateBecomesValid(t *testing.T) {
	ca, dir, clock := certgen.NewCA("ca"), t.TempDir(), newClock()
	writePair(t, dir, ca.Server([]string{"a"}))
	s, err := newServer(ServerOptions{Cert: dir + "/tls.crt", Key: dir + "/tls.key"}, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	begins := clock.now().Add(time.Hour)
	next := ca.Server([]string{"a"}, certgen.Valid(begins, begins.Add(48*time.Hour)))
	writePair(t, dir, next)
	clock.add(fileCheckInterval)

	if status := s.Status(); len(status.Problems) != 1 || status.Expires.Equal(next.Leaf.NotAfter) {
		t.Errorf("status before the new certificate is valid: got %+v, want the old expiry and one problem", status)
	}

	clock.set(begins.Add(time.Second))
	if status := s.Status(); status.Problems != nil || !status.Expires.Equal(next.Leaf.NotAfter) {
		t.Errorf("status once the new certificate is valid: got %+v, want its expiry and no problems", status)
	}
}

func TestCertificateLacksName(t *testing.T) {
	ca, dir, clock, heard := certgen.NewCA("ca"), t.TempDir(), newClock(), &heard{}
	writePair(t, dir, ca.Server([]string{"a"}))
	s, err := newServer(ServerOptions{
		Cert:  dir + "/tls.crt",
		Key:   dir + "/tls.key",
		Names: []string{"a", "b"},
		Tell:  heard.tell,
	}, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	const want = "/tls.crt is not for b, the address that clients connect to (it is for a)"
	heard.take(t, want)
	next := ca.Server([]string{"a"})
	writePair(t, dir, next)
	clock.add(fileCheckInterval)

	if status := s.Status(); len(status.Problems) != 1 || !strings.HasSuffix(status.Problems[0].Error(), want) ||
		!s.store.refreshedSnapshot().pair.Leaf.Equal(next.Leaf) {
		t.Errorf("status: got %+v, want the new certificate in use and the one problem %q", status, want)
	}
	heard.take(t)
}

func TestCertificateExpires(t *testing.T) {
	ca, dir, clock, heard := certgen.NewCA("ca"), t.TempDir(), newClock(), &heard{}
	pair := ca.Server([]string{"a"})
	writePair(t, dir, pair)

	s, err := newServer(ServerOptions{Cert: dir + "/tls.crt", Key: dir + "/tls.key", Tell: heard.tell}, clock.now)
	if err != nil {
		t.Fatal(err)
	}

	clock.set(pair.Leaf.NotAfter.Add(-time.Hour))
	s.Status()
	heard.take(t, "cert: the certificate in use expires on ")
	clock.set(pair.Leaf.NotAfter.Add(time.Second))

	if _, err, ours := handshake(t, s.Config(), client(ca, "a")); !errors.Is(err, syscall.ECONNRESET) ||
		!errors.Is(ours, errCertificateExpired) {
		t.Errorf("the client got %v, the server %v, want a reset", err, ours)
	}

	heard.take(t, "cert: the certificate in use expired on ")
	writePair(t, dir,
		ca.Server([]string{"a"}, certgen.Valid(pair.Leaf.NotBefore, pair.Leaf.NotAfter.Add(48*time.Hour))))
	clock.add(fileCheckInterval)

	if _, err, _ := handshake(t, s.Config(), client(ca, "a")); err != nil {
		t.Error(err)
	}
}

// Kubernetes replaces the files of a Secret by moving a link. Each connection must get a matching pair, and after the
// move the new one.
func TestReplacedSecret(t *testing.T) {
	ca, dir := certgen.NewCA("ca"), t.TempDir()
	publish := func(generation string) certgen.Pair {
		pair := ca.Server([]string{"a"})
		if err := os.Mkdir(filepath.Join(dir, generation), 0o700); err != nil {
			t.Fatal(err)
		}

		writePair(t, filepath.Join(dir, generation), pair)
		old, _ := os.Readlink(dir + "/..data")
		if err := errors.Join(os.Symlink(generation, dir+"/..data_tmp"),
			os.Rename(dir+"/..data_tmp", dir+"/..data")); err != nil {
			t.Fatal(err)
		}

		if old != "" {
			if err := os.RemoveAll(filepath.Join(dir, old)); err != nil {
				t.Fatal(err)
			}
		}
		return pair
	}

	publish("..0")
	if err := errors.Join(os.Symlink("..data/tls.crt", dir+"/tls.crt"),
		os.Symlink("..data/tls.key", dir+"/tls.key")); err != nil {
		t.Fatal(err)
	}

	heard := &heard{}
	s, err := NewServer(ServerOptions{Cert: dir + "/tls.crt", Key: dir + "/tls.key", Tell: heard.tell})
	if err != nil {
		t.Fatal(err)
	}

	s.store.checkInterval = 0
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				near, far := net.Pipe()
				go tls.Server(far, s.Config()).Handshake()
				if err := tls.Client(near, client(ca, "a")).Handshake(); err != nil {
					t.Error(err)
				}
				near.Close()
			}
		})
	}

	for i := range 20 {
		pair := publish("..1" + string(rune('0'+i)))
		for !s.store.refreshedSnapshot().pair.Leaf.Equal(pair.Leaf) && !t.Failed() {
			runtime.Gosched()
		}
	}

	close(stop)
	clients.Wait()
	heard.take(t)
}

func TestInvalidServerOptions(t *testing.T) {
	ca, dir := certgen.NewCA("ca"), t.TempDir()
	writePair(t, dir, ca.Server([]string{"a"}))
	cert, key, authority := dir+"/tls.crt", dir+"/tls.key", write(t, dir+"/ca.crt", ca.Cert)
	encrypted := write(t, dir+"/encrypted",
		[]byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"))

	for want, o := range map[string]ServerOptions{
		"cert: a listener with TLS needs cert and key":                     {Cert: cert},
		"client_ca: no CA is set to check client certificates":             {Cert: cert, Key: key, ClientAuth: Want},
		"client_auth: client certificates are off":                         {Cert: cert, Key: key, ClientCA: authority},
		"cert: the file cannot be read: open ":                             {Cert: dir + "/none", Key: key},
		"/encrypted is encrypted (write it without a pass phrase: openssl": {Cert: cert, Key: encrypted},
		"key: there is no private key in " + cert:                          {Cert: cert, Key: cert},
		"crl: there is no revocation list in " + cert: {
			Cert:       cert,
			Key:        key,
			ClientAuth: Want,
			ClientCA:   authority,
			CRL:        cert,
		},
		"crl: the file cannot be read: ": {
			Cert:       cert,
			Key:        authority,
			ClientAuth: Want,
			ClientCA:   authority,
			CRL:        dir,
		},
	} {
		if _, err := NewServer(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
