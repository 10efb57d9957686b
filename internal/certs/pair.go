package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const dateLayout = "2006-01-02 15:04 MST"

// loadKeyPair returns a certificate with its key. It must be valid at the time now; the zero time skips that check.
func (f *pemFiles) loadKeyPair(usage x509.ExtKeyUsage, now time.Time) (*tls.Certificate, error) {
	pair, err := f.parseKeyPair()
	if err != nil {
		return nil, err
	}
	if err := f.checkCertificate(pair.Leaf, usage, now); err != nil {
		return nil, err
	}
	return pair, nil
}

func (f *pemFiles) parseKeyPair() (*tls.Certificate, error) {
	chain, err := f.cert.parseCertificates()
	if err != nil {
		return nil, err
	}
	if f.key.err != nil {
		return nil, f.key.unreadableFileError()
	}

	pair, err := tls.X509KeyPair(f.cert.data, f.key.data)
	if err != nil {
		return nil, f.explainKeyPairError(err)
	}

	pair.Leaf = chain[0]
	return &pair, nil
}

// checkCertificate returns why a certificate cannot be used. The zero time skips the check of its dates.
func (f *pemFiles) checkCertificate(leaf *x509.Certificate, usage x509.ExtKeyUsage, now time.Time) error {
	problem := Error{Key: f.cert.settingKey}
	switch {
	case !now.IsZero() && now.After(leaf.NotAfter):
		problem.Problem = "expired on " + leaf.NotAfter.UTC().Format(dateLayout)
		problem.Hint = "renew it"
	case !now.IsZero() && now.Before(leaf.NotBefore):
		problem.Problem = "is not valid before " + leaf.NotBefore.UTC().Format(dateLayout)
		problem.Hint = "wait, or check the clock of this machine"
	case usage == x509.ExtKeyUsageServerAuth && !allowsKeyUsage(leaf, usage):
		problem.Problem = "is not for servers"
		problem.Hint = `ask for the usage "server auth"`
	case usage == x509.ExtKeyUsageClientAuth && !allowsKeyUsage(leaf, usage):
		problem.Problem = "is not for clients"
		problem.Hint = ClientUsageHint
	default:
		return nil
	}

	problem.Problem = "the certificate in " + f.cert.path + " " + problem.Problem
	return &problem
}

// loadStoredKeyPairs returns all keys of a key store, whatever their dates and usages are.
func (f *pemFiles) loadStoredKeyPairs() (pairs []tls.Certificate, err error) {
	if f.cert.path == f.key.path {
		for entry := range bytes.SplitSeq(f.key.data, []byte(keyEntrySeparator)) {
			one := pemFiles{cert: pemFile{data: reorderChainLeafFirst(entry)}, key: pemFile{data: entry}}
			if pair, err := one.parseKeyPair(); err == nil {
				pairs = append(pairs, *pair)
			}
		}
	}

	if pairs != nil {
		return pairs, nil
	}

	pair, err := f.parseKeyPair()
	if err != nil {
		return nil, err
	}
	return []tls.Certificate{*pair}, nil
}

// reorderChainLeafFirst returns the certificates for the key in a PEM text. In a converted key store, a CA may precede
// the leaf.
func reorderChainLeafFirst(text []byte) (ordered []byte) {
	all, _ := (&pemFile{data: text}).parseCertificates() // loadKeyPair reports the error
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if err != nil {
			continue
		}

		chain := certificateChainForKey(key, all)
		if len(chain) == 0 || chain[0] == all[0] {
			break
		}

		for _, cert := range chain {
			ordered = appendCertificatePEM(ordered, cert.Raw)
		}
		return ordered
	}

	return text
}

func allowsKeyUsage(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 ||
		slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// explainKeyPairError says why the certificate and the key do not fit.
func (f *pemFiles) explainKeyPairError(err error) error {
	problem := &Error{Key: f.key.settingKey}
	block, _ := pem.Decode(f.key.data)
	switch {
	case strings.Contains(err.Error(), "does not match"):
		problem.Problem = fmt.Sprintf("%s does not belong to %s: it is the key of another certificate",
			f.key.path, f.cert.path)
		problem.Hint = "renew both together; in a chain the certificate itself comes first"
	case block != nil && (block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != ""):
		problem.Problem = f.key.path + " is encrypted"
		problem.Hint = "write it without a pass phrase: openssl pkey -in OLD -out NEW"
	default:
		problem.Problem = "there is no private key in " + f.key.path
		problem.Hint = "name a file in PEM, which has a line -----BEGIN PRIVATE KEY-----"
	}

	return problem
}

// parseCertificates returns the certificates in the file. There must be at least one. Certificates that Go cannot parse
// are skipped, because some trust stores contain them.
func (f *pemFile) parseCertificates() (certs []*x509.Certificate, err error) {
	if f.err != nil {
		return nil, f.unreadableFileError()
	}

	for block, rest := pem.Decode(f.data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, broken := x509.ParseCertificate(block.Bytes)
		if broken != nil {
			err = broken
			continue
		}
		certs = append(certs, cert)
	}

	switch {
	case len(certs) > 0:
		return certs, nil
	case err != nil:
		return nil, &Error{
			Key:     f.settingKey,
			Problem: "the certificate in " + f.path + " cannot be read: " + err.Error(),
		}
	}

	return nil, &Error{
		Key:     f.settingKey,
		Problem: "there is no certificate in " + f.path,
		Hint:    "name a file in PEM, which has a line -----BEGIN CERTIFICATE-----",
	}
}

func (f *pemFile) unreadableFileError() error {
	problem := &Error{Key: f.settingKey, Problem: "the file cannot be read: " + f.err.Error()}
	if errors.Is(f.err, errStorePassword) && f.secrets == (Secrets{}) {
		problem.Hint = "this setting takes no password, so name a PEM file; convert the store with: " +
			ConversionToPEM(f.path, "converted.pem")
	}
	return problem
}

// UncoveredNames returns the names that the certificate does not cover.
func UncoveredNames(cert *x509.Certificate, names []string) (missing []string) {
	for _, name := range names {
		if cert.VerifyHostname(name) != nil {
			missing = append(missing, name)
		}
	}
	return missing
}
