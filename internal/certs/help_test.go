package certs

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// clock is a clock that the test moves.
type clock struct{ at atomic.Pointer[time.Time] }

func newClock() *clock {
	c := &clock{}
	c.set(time.Now())
	return c
}

func (c *clock) now() time.Time      { return *c.at.Load() }
func (c *clock) set(t time.Time)     { c.at.Store(&t) }
func (c *clock) add(d time.Duration) { c.set(c.now().Add(d)) }

// heard collects the reported problems.
type heard struct {
	sync.Mutex
	texts []string
}

func (h *heard) tell(err error) {
	h.Lock()
	defer h.Unlock()
	h.texts = append(h.texts, err.Error())
}

// take checks that exactly these problems were reported, each by a part of its text, and forgets them.
func (h *heard) take(t *testing.T, parts ...string) {
	t.Helper()
	h.Lock()
	defer h.Unlock()
	ok := len(h.texts) == len(parts)
	for i := 0; ok && i < len(parts); i++ {
		ok = strings.Contains(h.texts[i], parts[i])
	}
	if !ok {
		t.Errorf("told %q, want %q", h.texts, parts)
	}
	h.texts = nil
}

// handshake makes a real handshake over loopback, and then sends one byte from the server. In TLS 1.3, the client
// learns only then that the server refuses it.
func handshake(t *testing.T, server, client *tls.Config) (seen tls.ConnectionState, clientErr, serverErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	done := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			done <- err
			return
		}
		defer conn.Close()

		end := tls.Server(conn, server)
		if err = end.Handshake(); err == nil {
			seen = end.ConnectionState()
			_, err = end.Write([]byte{1})
		}
		done <- err
	}()

	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}

	_, clientErr = io.ReadFull(tls.Client(conn, client), make([]byte, 1))
	conn.Close() // otherwise the server could wait for the client forever
	serverErr = <-done
	return seen, clientErr, serverErr
}

func write(t *testing.T, path string, data []byte) string {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func writePair(t *testing.T, dir string, pair certgen.Pair) {
	t.Helper()
	if err := pair.Write(dir); err != nil {
		t.Fatal(err)
	}
}

// client returns the configuration of a client that trusts a CA and has these certificates.
func client(ca *certgen.CA, name string, pairs ...certgen.Pair) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: name}
	config.RootCAs.AddCert(ca.Leaf)
	for _, pair := range pairs {
		cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			panic(err)
		}
		// ignore which authorities the server accepts
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
	}
	return config
}
