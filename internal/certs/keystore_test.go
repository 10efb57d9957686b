package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"slices"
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
	store.SetPrivateKeyEntry("alice", keystore.PrivateKeyEntry{
		PrivateKey:       block.Bytes,
		CertificateChain: chain,
	}, []byte("for-key"))

	store.Store(&jks, []byte("for-store"))
	// keytool can put the CA first
	p12, _ := pkcs12.Modern.Encode(key, ca.Leaf, []*x509.Certificate{pair.Leaf}, "for-store")
	encrypted, _ := pkcs8.MarshalPrivateKey(key, []byte("for-key"), nil)
	encrypted = append(pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: encrypted}), pair.Cert...)

	for name, data := range map[string][]byte{
		"JKS":                   jks.Bytes(),
		"PKCS #12":              p12,
		"PEM":                   encrypted,
		"PEM with the CA first": slices.Concat(ca.Cert, encrypted),
	} {
		path := write(t, t.TempDir()+"/store", data)
		open := func(s Secrets) (*Client, error) {
			return NewClientWith(ClientOptions{CA: path, Cert: path, Key: path}, Extras{CA: s, Cert: s, Key: s}, nil)
		}

		client, err := open(Secrets{StorePassword: "for-store", KeyPassword: "for-key"})
		if err != nil || !client.Config("host").Certificates[0].Leaf.Equal(pair.Leaf) {
			t.Errorf("%s: %v, want the certificate of alice", name, err)
		}

		_, err = open(Secrets{StorePassword: "SECRET", KeyPassword: "SECRET"})
		if err == nil || !strings.Contains(err.Error(), "password is wrong") ||
			strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s with a wrong password: %v, want that named, without the password", name, err)
		}
	}

	if _, err := NewClient(ClientOptions{CA: write(t, t.TempDir()+"/store", jks.Bytes())}); err != nil {
		t.Errorf("a JKS trust store without its password: %v, want it read, as Java does", err)
	}
}

func TestPKCS12Layouts(t *testing.T) {
	ca := certgen.NewCA("authority")
	partsOf := func(name string) storeParts {
		pair := ca.Client(name)
		block, _ := pem.Decode(pair.Key)
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		store, _ := pkcs12.Modern.Encode(key, pair.Leaf, nil, "changeit")
		parts, err := splitPKCS12(store)
		if err != nil {
			t.Fatal(err)
		}
		return parts
	}

	alice := partsOf("alice")
	cacerts, _ := pkcs12.Passwordless.EncodeTrustStore([]*x509.Certificate{ca.Leaf}, "")
	safes := []typedValue{wrapAsDataContent(alice.keyBags), alice.encryptedSafes[0]}
	twoKeys := wrapAsDataContent(append(partsOf("bob").keyBags, alice.keyBags...))

	for name, c := range map[string]struct {
		store []byte
		keys  int
	}{
		"cacerts of JDK 18": {store: cacerts},
		"no MAC":            {store: marshalDER([]any{3, wrapAsDataContent(safes)}), keys: 1},
		"an unusable key":   {store: joinPKCS12("changeit", twoKeys, safes[1]), keys: 1},
	} {
		path := write(t, t.TempDir()+"/store", c.store)
		s := Secrets{StorePassword: "changeit"}
		client, err := NewClientWith(ClientOptions{CA: path, Cert: path, Key: path},
			Extras{CA: s, Cert: s, Key: s}, nil)
		if err != nil {
			t.Fatalf("%s: %v, want the store to load", name, err)
		}
		if got := len(client.Config("host").Certificates); got != c.keys {
			t.Errorf("%s: got %d client certificates, want %d", name, got, c.keys)
		}
	}
}

// Kafka's client on JDK 17 cannot read a PEM key with PBES2, so that conversion would break the file's other users.
func TestPBES1KeyIsAdvisedToBecomePKCS12(t *testing.T) {
	sha1AndTripleDES := asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 12, 1, 3}
	saltAndIterations := []any{make([]byte, 8), 2048}
	der := marshalDER([]any{[]any{sha1AndTripleDES, saltAndIterations}, make([]byte, 64)})
	key := pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: der})

	_, err := Secrets{KeyPassword: "changeit"}.toPEM(key, false)
	if err == nil || !strings.Contains(err.Error(), "openssl pkcs12 -export") ||
		strings.Contains(err.Error(), "topk8") {
		t.Errorf("got %v, want only the advice to write a PKCS #12 store", err)
	}
}
