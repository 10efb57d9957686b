package certs

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"golang.org/x/text/encoding/charmap"
)

// Secrets has what a properties file says about one certificate or key file, beyond its path.
type Secrets struct {
	Inline        string // PEM text that replaces the file; the path then only names it in messages
	StorePassword string // opens a JKS or PKCS #12 store
	KeyPassword   string // decrypts a private key; in a JKS store, the default is StorePassword

	Origin Origin // the zero value if no properties file is involved
}

// Origin is the properties file that names a store. A renewal may change the store's path, text and passwords there.
type Origin struct {
	Path      string
	Bootstrap string // the file's brokers when it was first read, with commas
}

// RereadFunc returns what a properties file now says about one of its stores: "ca", "cert" or "key".
type RereadFunc func(origin Origin, store string) (path string, secrets Secrets, err error)

// Extras has the TLS settings that only a properties file can give. ClientOptions cannot hold them, because it is a
// public type.
type Extras struct {
	CA, Cert, Key Secrets
	OnlyTLS13     bool

	// CertificateHint says how to give a client without a certificate one, if a better advice than the general one is
	// known.
	CertificateHint string
}

// keyEntrySeparator ends the PEM text of each key in a store, with its certificates.
const keyEntrySeparator = "# end of a key store's entry\n"

var (
	magicJKS   = []byte{0xfe, 0xed, 0xfe, 0xed}
	magicJCEKS = []byte{0xce, 0xce, 0xce, 0xce}

	errNoKey       = errors.New("the store has no private key")
	errNeedsPKCS12 = errors.New(
		"convert the store with keytool -importkeystore -srckeystore OLD -destkeystore NEW.p12 -deststoretype PKCS12")
	errStorePassword = errors.New("the store's password is wrong or missing")
	errKeyPassword   = errors.New("the key's password is wrong")
)

// toPEM converts a JKS or PKCS #12 store to PEM, and decrypts a private key. The content decides the format, since Java
// also opens either kind of store under either type name.
func (s Secrets) toPEM(data []byte, isTrustStore bool) ([]byte, error) {
	switch {
	case isJKS(data):
		return s.convertJKSToPEM(data, isTrustStore)
	case isPKCS12(data):
		return s.convertPKCS12ToPEM(data, isTrustStore)
	case s.KeyPassword != "":
		return s.decryptPEM(normalizePEM(data))
	}
	return normalizePEM(data), nil
}

// isPKCS12 reports whether data is an ASN.1 sequence that begins with the version 3. Certificates and CRLs begin with
// another sequence.
func isPKCS12(data []byte) bool {
	const sequence, longLength = 0x30, 0x80
	hasLongLength := len(data) >= 10 && longLength <= data[1] && data[1] <= longLength+4
	if !hasLongLength || data[0] != sequence {
		return false
	}
	return bytes.HasPrefix(data[2+data[1]-longLength:], []byte{0x02, 0x01, 0x03})
}

// isJKS also holds for JCEKS, which differs only in its keys.
func isJKS(data []byte) bool {
	return bytes.HasPrefix(data, magicJKS) || bytes.HasPrefix(data, magicJCEKS)
}

// encodeUTF16BE returns a text in UTF-16, big-endian.
func encodeUTF16BE(text string) (encoded []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		encoded = binary.BigEndian.AppendUint16(encoded, unit)
	}
	return encoded
}

// jksDigest returns the checksum with which a store ends.
func jksDigest(content []byte, password string) []byte {
	digest := sha1.Sum(slices.Concat(encodeUTF16BE(password), []byte("Mighty Aphrodite"), content))
	return digest[:]
}

func (s Secrets) convertJKSToPEM(data []byte, isTrustStore bool) (text []byte, err error) {
	// The library knows neither JCEKS nor passwords beyond Latin-1, so the digest is verified here. The first load only
	// finds the digest, because other bytes may follow it.
	asJKS := slices.Concat(magicJKS, data[len(magicJKS):])
	reader := bytes.NewReader(asJKS)
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	err = store.Load(reader, nil)
	if err != nil && !strings.Contains(err.Error(), "invalid digest") { // the library has no type for this error
		return nil, fmt.Errorf("the JKS store is damaged, or has secret keys: %v; %w", err, errNeedsPKCS12)
	}

	digestAt := len(data) - reader.Len() - sha1.Size
	skipsDigest := isTrustStore && s.StorePassword == "" // as Java does
	if !skipsDigest && !bytes.HasPrefix(data[digestAt:], jksDigest(data[:digestAt], s.StorePassword)) {
		return nil, errStorePassword
	}

	// The library keeps the entries only if it can verify the digest itself.
	copy(asJKS[digestAt:], jksDigest(asJKS[:digestAt], ""))
	if err := store.Load(bytes.NewReader(asJKS), nil); err != nil {
		return nil, fmt.Errorf("loading the JKS store: %w", err)
	}
	if isTrustStore {
		return trustedCertsFromJKS(store), nil
	}

	password, err := charmap.ISO8859_1.NewEncoder().Bytes([]byte(cmp.Or(s.KeyPassword, s.StorePassword)))
	if err != nil || bytes.HasPrefix(data, magicJCEKS) {
		return nil, fmt.Errorf("keys in JCEKS, or with a password beyond Latin-1, are not supported; %w",
			errNeedsPKCS12)
	}

	for _, alias := range slices.DeleteFunc(store.Aliases(), store.IsTrustedCertificateEntry) {
		entry, err := store.GetPrivateKeyEntry(alias, password)
		if err != nil {
			return nil, errKeyPassword
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: entry.PrivateKey})...)
		for _, cert := range entry.CertificateChain {
			text = appendCertificatePEM(text, cert.Content)
		}
		text = append(text, keyEntrySeparator...)
	}

	if text == nil {
		return nil, errNoKey
	}
	return text, nil
}

// trustedCertsFromJKS returns what Java trusts in a store: the trusted certificates, and the first certificate of each
// private key.
func trustedCertsFromJKS(store keystore.KeyStore) (text []byte) {
	for _, alias := range store.Aliases() {
		if entry, err := store.GetTrustedCertificateEntry(alias); err == nil {
			text = appendCertificatePEM(text, entry.Certificate.Content)
		}
		if chain, _ := store.GetPrivateKeyEntryCertificateChain(alias); len(chain) > 0 {
			text = appendCertificatePEM(text, chain[0].Content)
		}
	}
	return text
}

func (s Secrets) convertPKCS12ToPEM(data []byte, isTrustStore bool) (text []byte, err error) {
	keys, all, err := s.readPKCS12(data, isTrustStore)
	switch {
	case errors.Is(err, errStorePassword), errors.Is(err, errKeyPassword):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w; %w", err, errNeedsPKCS12)
	case isTrustStore:
		for _, cert := range all {
			text = appendCertificatePEM(text, cert.Raw)
		}
		return text, nil
	case keys == nil:
		return nil, errNoKey
	}

	for _, key := range keys {
		block, err := privateKeyPEMBlock(key)
		if err != nil {
			return nil, err
		}
		text = append(text, pem.EncodeToMemory(block)...)
		for _, cert := range certificateChainForKey(key, all) {
			text = appendCertificatePEM(text, cert.Raw)
		}
		text = append(text, keyEntrySeparator...)
	}

	return text, nil
}

// certificateChainForKey returns the certificate of a key, followed by its issuers. A store has them in any order, and
// among trusted certificates.
func certificateChainForKey(key any, all []*x509.Certificate) (chain []*x509.Certificate) {
	signer, isSigner := key.(crypto.Signer)
	next := slices.IndexFunc(all, func(cert *x509.Certificate) bool {
		public, canCompare := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return isSigner && canCompare && public.Equal(signer.Public())
	})

	for next >= 0 && !slices.ContainsFunc(chain, all[next].Equal) {
		issued := all[next]
		chain = append(chain, issued)
		next = slices.IndexFunc(all, func(cert *x509.Certificate) bool {
			return issued.CheckSignatureFrom(cert) == nil
		})
	}
	return chain
}

func appendCertificatePEM(text, der []byte) []byte {
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
}

func privateKeyPEMBlock(key any) (*pem.Block, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &pem.Block{Type: "PRIVATE KEY", Bytes: der}, err
}

func (s Secrets) decryptPEM(data []byte) (text []byte, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		plain, err := decryptKeyBlock(block, []byte(s.KeyPassword))
		if err != nil {
			return nil, fmt.Errorf("%w, or its cipher is not supported; for a PBES1 key, write a PKCS #12 store with "+
				"openssl pkcs12 -export -inkey KEY.pem -in CERT.pem -out client.p12, and name it in ssl.keystore.location, "+
				"with ssl.keystore.type=PKCS12 and ssl.keystore.password", errKeyPassword)
		}
		text = append(text, pem.EncodeToMemory(plain)...)
	}
	return text, nil
}

func decryptKeyBlock(block *pem.Block, password []byte) (*pem.Block, error) {
	switch {
	case block.Type == "ENCRYPTED PRIVATE KEY":
		key, err := pkcs8.ParsePKCS8PrivateKey(block.Bytes, password)
		if err != nil {
			return nil, err
		}
		return privateKeyPEMBlock(key)
	case block.Headers["DEK-Info"] != "":
		//lint:ignore SA1019 OpenSSL 1 writes such keys, and librdkafka reads them
		der, err := x509.DecryptPEMBlock(block, password)
		return &pem.Block{Type: block.Type, Bytes: der}, err
	}

	return block, nil
}
