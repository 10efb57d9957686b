package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// The end-to-end tests have stores that keytool has written.
func TestKeyStores(t *testing.T) {
	ca := certgen.NewCA("authority")
	pair := ca.Client("alice")
	block, _ := pem.Decode(pair.Key)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	var jks bytes.Buffer
	store := keystore.New()
	chain := []keystore.Certificate{{Type: "X.509", Content: pair.Leaf.Raw}}
	store.SetPrivateKeyEntry("alice", keystore.PrivateKeyEntry{PrivateKey: block.Bytes, CertificateChain: chain}, []byte("for-key"))
	store.Store(&jks, []byte("for-store"))
	p12, _ := pkcs12.Modern.Encode(key, ca.Leaf, []*x509.Certificate{pair.Leaf}, "for-store") // keytool can put the CA first
	encrypted, _ := pkcs8.MarshalPrivateKey(key, []byte("for-key"), nil)
	encrypted = append(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: encrypted}), pair.Cert...)

	for name, data := range map[string][]byte{"JKS": jks.Bytes(), "PKCS #12": p12, "PEM": encrypted} {
		path := write(t, t.TempDir()+"/store", data)
		open := func(s Secrets) (*Client, error) {
			return NewClientWith(ClientOptions{CA: path, Cert: path, Key: path}, Extras{CA: s, Cert: s, Key: s}, nil)
		}
		client, err := open(Secrets{StorePassword: "for-store", KeyPassword: "for-key"})
		if err != nil || !client.Config("host").Certificates[0].Leaf.Equal(pair.Leaf) {
			t.Errorf("%s: %v, want the certificate of alice", name, err)
		}
		_, err = open(Secrets{StorePassword: "SECRET", KeyPassword: "SECRET"})
		if err == nil || !strings.Contains(err.Error(), "password is wrong") || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s with a wrong password: %v, want that named, without the password", name, err)
		}
	}
	if _, err := NewClient(ClientOptions{CA: write(t, t.TempDir()+"/store", jks.Bytes())}); err != nil {
		t.Errorf("a JKS trust store without its password: %v, want it read, as Java does", err)
	}
}
