// Package certgen creates certificates in memory, for tests and for the demo. They are valid for one day and have ECDSA
// keys. It panics on errors, because only a bug can cause them. Start with NewCA.
package certgen

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"
)

// Pair is a certificate with its key, as PEM.
type Pair struct {
	Cert, Key []byte
	Leaf      *x509.Certificate

	signer *ecdsa.PrivateKey
}

// CA signs certificates.
type CA struct{ Pair }

// Option changes a certificate before it is signed.
type Option func(*x509.Certificate)

// NewCA returns a self-signed authority.
func NewCA(name string) *CA {
	return &CA{generateSignedPair(newCertTemplate(name, markAsCA), nil)}
}

// CA returns an authority that is signed by this one.
func (ca *CA) CA(name string) *CA {
	return &CA{generateSignedPair(newCertTemplate(name, markAsCA), &ca.Pair)}
}

// Server returns a server certificate for these names and addresses. The first one is also the common name.
func (ca *CA) Server(names []string, options ...Option) Pair {
	t := newCertTemplate(names[0], func(t *x509.Certificate) {
		t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		for _, name := range names {
			if ip := net.ParseIP(name); ip != nil {
				t.IPAddresses = append(t.IPAddresses, ip)
			} else {
				t.DNSNames = append(t.DNSNames, name)
			}
		}
	})
	return ca.issueCertificate(t, options)
}

// Client returns a client certificate with this common name.
func (ca *CA) Client(name string, options ...Option) Pair {
	return ca.issueCertificate(newCertTemplate(name, func(t *x509.Certificate) {
		t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}), options)
}

// CRL returns a revocation list as PEM.
func (ca *CA) CRL(next time.Time, revoked ...Pair) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: next.Add(-48 * time.Hour), NextUpdate: next}
	for _, pair := range revoked {
		entry := x509.RevocationListEntry{SerialNumber: pair.Leaf.SerialNumber, RevocationTime: list.ThisUpdate}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	return pem.EncodeToMemory(&pem.Block{
		Type:  "X509 CRL",
		Bytes: must(x509.CreateRevocationList(rand.Reader, list, ca.Leaf, ca.signer)),
	})
}

// Renewed returns another certificate for a root CA, with the same name and key.
func (ca *CA) Renewed(from, until time.Time) *CA {
	t := newCertTemplate(ca.Leaf.Subject.CommonName, markAsCA)
	Valid(from, until)(t)
	der := must(x509.CreateCertificate(rand.Reader, t, t, ca.signer.Public(), ca.signer))

	renewed := *ca
	renewed.Cert = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	renewed.Leaf = must(x509.ParseCertificate(der))
	return &renewed
}

// Valid sets the period in which a certificate is valid.
func Valid(from, until time.Time) Option {
	return func(t *x509.Certificate) {
		t.NotBefore = from
		t.NotAfter = until
	}
}

// Write writes tls.crt and tls.key, as in a Secret of type kubernetes.io/tls.
func (p Pair) Write(dir string) error {
	return errors.Join(os.WriteFile(filepath.Join(dir, "tls.crt"), p.Cert, 0o600),
		os.WriteFile(filepath.Join(dir, "tls.key"), p.Key, 0o600))
}

func markAsCA(t *x509.Certificate) {
	t.IsCA = true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
}

func newCertTemplate(name string, kind Option) *x509.Certificate {
	now := time.Now()
	t := &x509.Certificate{
		SerialNumber:          new(big.Int).SetBytes([]byte("x" + rand.Text())[:16]),
		Subject:               pkix.Name{CommonName: name},
		BasicConstraintsValid: true,
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.Add(24 * time.Hour),
		KeyUsage:              x509.KeyUsageDigitalSignature,
	}
	kind(t)
	return t
}

// issueCertificate appends the certificate of an intermediate authority, because clients know only the root.
func (ca *CA) issueCertificate(t *x509.Certificate, options []Option) Pair {
	for _, change := range options {
		change(t)
	}
	pair := generateSignedPair(t, &ca.Pair)
	if ca.Leaf.CheckSignatureFrom(ca.Leaf) != nil {
		pair.Cert = append(pair.Cert, ca.Cert...)
	}
	return pair
}

func generateSignedPair(t *x509.Certificate, issuer *Pair) Pair {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	if issuer == nil {
		issuer = &Pair{Leaf: t, signer: key}
	}
	der := must(x509.CreateCertificate(rand.Reader, t, issuer.Leaf, key.Public(), issuer.signer))
	return Pair{
		Cert:   pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:    pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
		Leaf:   must(x509.ParseCertificate(der)),
		signer: key,
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
