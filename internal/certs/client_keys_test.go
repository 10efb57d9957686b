package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// keyStoreRig is a JKS store that a properties file names.
type keyStoreRig struct {
	t        *testing.T
	path     string
	ca       *certgen.CA
	clock    *clock
	warnings heard
}

func newKeyStoreRig(t *testing.T) *keyStoreRig {
	t.Parallel()
	return &keyStoreRig{t: t, path: t.TempDir() + "/store", ca: certgen.NewCA("authority"), clock: newClock()}
}

func (r *keyStoreRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *keyStoreRig) writeKeys(pairs ...certgen.Pair) {
	store := keystore.New()
	for i, pair := range pairs {
		block, _ := pem.Decode(pair.Key)
		r.check(store.SetPrivateKeyEntry(strconv.Itoa(i), keystore.PrivateKeyEntry{
			PrivateKey:       block.Bytes,
			CertificateChain: []keystore.Certificate{{Type: "X.509", Content: pair.Leaf.Raw}},
		}, []byte("changeit")))
	}

	var data bytes.Buffer
	r.check(store.Store(&data, []byte("changeit")))
	write(r.t, r.path, data.Bytes())
	r.clock.add(fileCheckInterval)
}

func (r *keyStoreRig) startClient() *Client {
	r.t.Helper()
	secrets := Secrets{StorePassword: "changeit"}
	options := ClientOptions{CA: write(r.t, r.path+".ca", r.ca.Cert), Cert: r.path, Key: r.path, Tell: r.warnings.tell}
	client, err := newClient(options, Extras{Cert: secrets, Key: secrets}, nil, r.clock.now)
	r.check(err)
	return client
}

// connect returns the name in the certificate that a broker gets.
func (r *keyStoreRig) connect(client *Client, auth tls.ClientAuthType) (name string, err error) {
	pair := r.ca.Server([]string{"broker"})
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	r.check(err)

	broker := &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: auth}
	seen, err, _ := handshake(r.t, broker, client.Config("broker"))
	if len(seen.PeerCertificates) > 0 {
		name = seen.PeerCertificates[0].Subject.CommonName
	}
	return name, err
}

func (r *keyStoreRig) wantKey(client *Client, want string) {
	r.t.Helper()
	if got, err := r.connect(client, tls.RequestClientCert); err != nil || got != want {
		r.t.Errorf("got the certificate of %q and %v, want the certificate of %q", got, err, want)
	}
}

func TestKeyStoreWithOnlyAServerKey(t *testing.T) {
	r := newKeyStoreRig(t)
	serverKey := r.ca.Server([]string{"app"}, func(c *x509.Certificate) {
		c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	})
	r.writeKeys(serverKey)
	client := r.startClient()
	r.warnings.take(t, "connections fail if a broker asks")

	for auth, want := range map[tls.ClientAuthType]error{
		tls.NoClientCert:         nil,
		tls.RequestClientCert:    ErrNoClientKey,
		tls.RequireAnyClientCert: ErrNoClientKey,
	} {
		if _, err := r.connect(client, auth); !errors.Is(err, want) {
			t.Errorf("a broker with %v: got %v, want %v", auth, err, want)
		}
	}

	r.writeKeys(serverKey, r.ca.Client("alice"))
	r.wantKey(client, "alice")
	r.warnings.take(t)

	r.writeKeys(serverKey)
	r.wantKey(client, "alice")
	r.warnings.take(t, "the previous files stay in use")

	r.writeKeys(serverKey, r.ca.Client("bob", certgen.Valid(time.Now().Add(-time.Hour), time.Now().Add(-time.Minute))))
	r.wantKey(r.startClient(), "bob")
	r.warnings.take(t, "expired")

	inYAML := write(t, r.path, append(serverKey.Key, serverKey.Cert...))
	if _, err := NewClient(ClientOptions{Cert: inYAML, Key: inYAML}); err == nil {
		t.Error("a server's key outside a properties file: got no error, want it refused")
	}
}

func TestRunningClientChoosesTheKeyOfANewClient(t *testing.T) {
	r := newKeyStoreRig(t)
	start := time.Now()
	hour := func(n time.Duration) time.Time { return start.Add(n * time.Hour) }
	r.writeKeys(
		r.ca.Client("future", certgen.Valid(hour(3), hour(9))),
		r.ca.Client("expiring", certgen.Valid(hour(-1), hour(1))),
		r.ca.Client("lasting", certgen.Valid(hour(-1), hour(9))))
	running := r.startClient()

	for _, want := range []string{"expiring", "lasting", "future"} {
		secrets := Secrets{StorePassword: "changeit"}
		fresh, err := newClient(running.options, Extras{Cert: secrets, Key: secrets}, nil, r.clock.now)
		r.check(err)

		r.wantKey(fresh, want)
		r.wantKey(running, want)
		if got, want := running.Status().Expires, fresh.Status().Expires; !got.Equal(want) {
			t.Errorf("got the expiry %v, want %v as in a new client", got, want)
		}
		r.clock.add(2 * time.Hour)
	}
	r.warnings.take(t)
}
