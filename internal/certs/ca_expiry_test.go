package certs

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// expiringIn returns a certificate of a CA that lasts two years, and ends after some days.
func expiringIn(ca *certgen.CA, days int) *certgen.CA {
	end := time.Now().AddDate(0, 0, days)
	return ca.Renewed(end.AddDate(-2, 0, 0), end)
}

// trustingClient has a trust store that a test replaces.
type trustingClient struct {
	*Client
	t     *testing.T
	clock *clock
	heard
}

func newTrustingClient(t *testing.T, path string) *trustingClient {
	c := &trustingClient{t: t, clock: newClock()}
	var err error
	c.Client, err = newClient(ClientOptions{CA: path, Tell: c.tell}, Extras{}, nil, c.clock.now)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *trustingClient) connect(issuer *certgen.CA) error {
	pair := issuer.Server([]string{"broker"})
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		c.t.Fatal(err)
	}
	_, err, _ = handshake(c.t, &tls.Config{Certificates: []tls.Certificate{certificate}}, c.Config("broker"))
	return err
}

func (c *trustingClient) wantCAs(want ...*certgen.CA) {
	c.t.Helper()
	c.clock.add(time.Minute)
	var got, wanted []string
	for _, ca := range TrustedCAs(c.Client) {
		got = append(got, fmt.Sprint(ca.Subject, ca.NotAfter))
	}
	for _, ca := range want {
		wanted = append(wanted, fmt.Sprint(ca.Leaf.Subject.String(), ca.Leaf.NotAfter))
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(wanted))) {
		c.t.Errorf("got the CAs %v, want %v", got, wanted)
	}
}

func TestOnlyTheCAsOfBrokersAreJudged(t *testing.T) {
	brokers, newKey := expiringIn(certgen.NewCA("brokers"), 5), expiringIn(certgen.NewCA("new key"), 300)
	unrelated, unused := expiringIn(certgen.NewCA("unrelated"), 400), expiringIn(certgen.NewCA("unused"), -1)
	path := write(t, filepath.Join(t.TempDir(), "ca.crt"), slices.Concat(unused.Cert, brokers.Cert, unrelated.Cert, newKey.Cert))
	c, second := newTrustingClient(t, path), newTrustingClient(t, path)
	c.wantCAs(unrelated)
	c.take(t)

	for _, issuer := range []*certgen.CA{brokers, newKey} {
		if err := c.connect(issuer); err != nil {
			t.Fatal(err)
		}
	}
	c.wantCAs(brokers, newKey)
	c.take(t, "CN=brokers in "+path+" expires on")
	second.wantCAs(brokers, newKey)
	second.take(t)

	renewed := expiringIn(brokers, 365)
	write(t, path, slices.Concat(brokers.Cert, renewed.Cert, unrelated.Cert))
	c.wantCAs(renewed)
	if problems := c.Status().Problems; len(problems) > 0 {
		t.Errorf("after the renewal: got %v, want no problem", problems)
	}

	write(t, path, unrelated.Cert)
	c.wantCAs(unrelated)
	c.take(t)
}

func TestExpiredCAIsNamed(t *testing.T) {
	issuer := certgen.NewCA("brokers")
	expired, unrelated := expiringIn(issuer, -1), expiringIn(certgen.NewCA("unrelated"), 400)
	path := write(t, filepath.Join(t.TempDir(), "ca.crt"), slices.Concat(expired.Cert, unrelated.Cert))
	c := newTrustingClient(t, path)

	if err := c.connect(certgen.NewCA("brokers")); err == nil || IsExpiredCA(err) {
		t.Errorf("with another key of that name: got %v, want an error that does not blame the expiry", err)
	}
	c.wantCAs(unrelated)

	err := c.connect(issuer)
	if !IsExpiredCA(err) || !strings.Contains(Explain(err), "CN=brokers in "+path+" expired on") {
		t.Fatalf("got %v, want an error with the CA and the file", err)
	}
	c.wantCAs(expired)
	c.take(t, "so new connections to its brokers fail")

	write(t, path, expiringIn(issuer, 365).Cert)
	c.clock.add(time.Minute)
	if err := c.connect(issuer); err != nil {
		t.Errorf("after the renewal: got %v, want a connection", err)
	}
}
