package certs

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"golang.org/x/text/encoding/charmap"
	"software.sslmate.com/src/go-pkcs12"
)

// Secrets has what a properties file says about one certificate or key file, beyond its path.
type Secrets struct {
	Inline        string // PEM text that replaces the file; the path then only names it in messages
	StorePassword string // of a JKS or PKCS #12 store
	KeyPassword   string // of a private key; in a JKS store, the default is StorePassword

	Origin Origin // the zero value if no properties file is involved
}

// Origin is the properties file that names a store. A renewal may change the store's path, text and passwords there.
type Origin struct {
	Path      string
	Bootstrap string // the file's brokers when it was first read, with commas
}

// RereadFunc returns what a properties file now says about one of its stores: "ca", "cert" or "key".
type RereadFunc func(origin Origin, store string) (path string, secrets Secrets, err error)

// Extras has the TLS settings that only a properties file can give. ClientOptions cannot hold them, because it is a public type.
type Extras struct {
	CA, Cert, Key Secrets
	OnlyTLS13     bool
}

var (
	errStorePassword = errors.New("the store's password is wrong or missing")
	errKeyPassword   = errors.New("the key's password is wrong")
)

// toPEM converts a JKS or PKCS #12 store to PEM, and decrypts a private key. The content decides the format, since Java also opens
// either kind of store under either type name.
func (s Secrets) toPEM(data []byte, isTrustStore bool) ([]byte, error) {
	switch {
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return s.fromJKS(data, isTrustStore)
	case isPKCS12(data):
		return s.fromPKCS12(data, isTrustStore)
	case s.KeyPassword != "":
		return s.decryptPEM(normalizePEM(data))
	}
	return normalizePEM(data), nil
}

// isPKCS12 reports whether data is an ASN.1 sequence that begins with the version 3. Certificates and CRLs begin with another sequence.
func isPKCS12(data []byte) bool {
	const sequence, longLength = 0x30, 0x80
	if len(data) < 10 || data[0] != sequence || data[1] < longLength || data[1] > longLength+4 {
		return false
	}
	return bytes.HasPrefix(data[2+data[1]-longLength:], []byte{0x02, 0x01, 0x03})
}

func (s Secrets) fromJKS(data []byte, isTrustStore bool) ([]byte, error) {
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	err := store.Load(bytes.NewReader(data), jksPassword(s.StorePassword))
	switch {
	case err == nil:
	case !strings.Contains(err.Error(), "invalid digest"): // the library has no type for this error
		return nil, fmt.Errorf("the JKS store is damaged: %w", err)
	case s.StorePassword != "" || !isTrustStore: // Java reads a trust store without a password, too
		return nil, errStorePassword
	}
	if isTrustStore {
		return trustedInJKS(store), nil
	}

	aliases := slices.DeleteFunc(store.Aliases(), store.IsTrustedCertificateEntry)
	if len(aliases) != 1 {
		return nil, fmt.Errorf("the store has %d private keys, and ackproxy needs exactly one", len(aliases))
	}
	entry, err := store.GetPrivateKeyEntry(aliases[0], jksPassword(cmp.Or(s.KeyPassword, s.StorePassword)))
	if err != nil {
		return nil, errKeyPassword
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: entry.PrivateKey})
	for _, cert := range entry.CertificateChain {
		text = appendCertificate(text, cert.Content)
	}
	return text, nil
}

// trustedInJKS returns what Java trusts in a store: the trusted certificates, and the first certificate of each private key.
func trustedInJKS(store keystore.KeyStore) (text []byte) {
	for _, alias := range store.Aliases() {
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			text = appendCertificate(text, entry.Certificate.Content)
		}
		if chain, _ := store.GetPrivateKeyEntryCertificateChain(alias); len(chain) > 0 {
			text = appendCertificate(text, chain[0].Content)
		}
	}
	return text
}

// jksPassword encodes a password for the library, which takes each byte for one Java character.
func jksPassword(password string) []byte {
	encoded, _ := charmap.ISO8859_1.NewEncoder().Bytes([]byte(password)) // a password with other characters is reported as wrong
	return encoded
}

func (s Secrets) fromPKCS12(data []byte, isTrustStore bool) (text []byte, err error) {
	if trusted, err := pkcs12.DecodeTrustStore(data, s.StorePassword); err == nil {
		for _, cert := range trusted {
			text = appendCertificate(text, cert.Raw)
		}
		return text, nil
	}
	key, first, others, err := pkcs12.DecodeChain(data, s.StorePassword)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return nil, errStorePassword
	}
	if err != nil {
		return nil, fmt.Errorf("%w; convert the store to PEM with openssl pkcs12 -nodes -in STORE -out NEW.pem", err)
	}
	all := append([]*x509.Certificate{first}, others...)
	if !isTrustStore {
		all = chainOf(key, all)
	}
	for _, cert := range all {
		text = appendCertificate(text, cert.Raw)
	}
	if isTrustStore {
		return text, nil
	}
	block, err := keyBlock(key)
	if err != nil {
		return nil, err
	}
	return append(text, pem.EncodeToMemory(block)...), nil
}

// chainOf returns the certificate of a key, followed by its issuers. A store has them in any order, and among trusted certificates.
func chainOf(key any, all []*x509.Certificate) (chain []*x509.Certificate) {
	signer, isSigner := key.(crypto.Signer)
	next := slices.IndexFunc(all, func(cert *x509.Certificate) bool {
		public, canCompare := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return isSigner && canCompare && public.Equal(signer.Public())
	})
	for next >= 0 && !slices.ContainsFunc(chain, all[next].Equal) {
		issued := all[next]
		chain = append(chain, issued)
		next = slices.IndexFunc(all, func(cert *x509.Certificate) bool { return issued.CheckSignatureFrom(cert) == nil })
	}
	return chain
}

func appendCertificate(text, der []byte) []byte {
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
}

func keyBlock(key any) (*pem.Block, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &pem.Block{Type: "PRIVATE KEY", Bytes: der}, err
}

func (s Secrets) decryptPEM(data []byte) (text []byte, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		plain, err := decryptBlock(block, []byte(s.KeyPassword))
		if err != nil {
			return nil, fmt.Errorf("%w, or its cipher is not supported; to change the cipher, run openssl pkcs8 -topk8 -v2 aes256 -in OLD -out NEW", errKeyPassword)
		}
		text = append(text, pem.EncodeToMemory(plain)...)
	}
	return text, nil
}

func decryptBlock(block *pem.Block, password []byte) (*pem.Block, error) {
	switch {
	case block.Type == "ENCRYPTED PRIVATE KEY":
		key, err := pkcs8.ParsePKCS8PrivateKey(block.Bytes, password)
		if err != nil {
			return nil, err
		}
		return keyBlock(key)
	case block.Headers["DEK-Info"] != "":
		//lint:ignore SA1019 OpenSSL 1 writes such keys, and librdkafka reads them
		der, err := x509.DecryptPEMBlock(block, password)
		return &pem.Block{Type: block.Type, Bytes: der}, err
	}
	return block, nil
}
