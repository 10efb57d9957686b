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

const day = "2006-01-02 15:04 MST"

// pair returns a certificate with its key. It must be valid at the time now; the zero time skips that check.
func (s *sources) pair(usage x509.ExtKeyUsage, now time.Time) (*tls.Certificate, error) {
	chain, err := s.cert.certificates()
	if err != nil {
		return nil, err
	}
	if s.key.err != nil {
		return nil, s.key.unreadable()
	}
	pair, err := tls.X509KeyPair(s.cert.data, s.key.data)
	if err != nil {
		return nil, s.mismatch(err)
	}
	leaf := chain[0]
	problem := Error{Key: s.cert.key}
	switch {
	case !now.IsZero() && now.After(leaf.NotAfter):
		problem.Problem = "expired on " + leaf.NotAfter.UTC().Format(day)
		problem.Hint = "renew it"
	case !now.IsZero() && now.Before(leaf.NotBefore):
		problem.Problem = "is not valid before " + leaf.NotBefore.UTC().Format(day)
		problem.Hint = "wait, or check the clock of this machine"
	case usage == x509.ExtKeyUsageServerAuth && !allows(leaf, usage):
		problem.Problem = "is not for servers"
		problem.Hint = `ask for the usage "server auth"`
	case usage == x509.ExtKeyUsageClientAuth && !allows(leaf, usage):
		problem.Problem = "is not for clients"
		problem.Hint = `ask for the usage "client auth"`
	default:
		pair.Leaf = leaf
		return &pair, nil
	}
	problem.Problem = "the certificate in " + s.cert.path + " " + problem.Problem
	return nil, &problem
}

// clientPairs is like loadKeyPair, for a key store that may have several keys. It leaves out the keys that are not usable now, unless there is no other.
func (s *sources) clientPairs(validAt, now time.Time) (pairs []tls.Certificate, err error) {
	const usage = x509.ExtKeyUsageClientAuth
	if s.cert.path == s.key.path {
		for entry := range bytes.SplitSeq(s.key.data, []byte(nextKey)) {
			one := sources{cert: source{data: leafFirst(entry)}, key: source{data: entry}}
			if pair, err := one.pair(usage, now); err == nil {
				pairs = append(pairs, *pair)
			}
		}
	}
	if pairs != nil {
		return pairs, nil
	}

	pair, err := s.pair(usage, validAt)
	if err != nil {
		return nil, err
	}
	return []tls.Certificate{*pair}, nil
}

// leafFirst returns the certificates for the key in a PEM text. In a converted key store, a CA may precede the leaf.
func leafFirst(text []byte) (ordered []byte) {
	all, _ := (&source{data: text}).certificates() // loadKeyPair reports the error
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
		if err != nil {
			continue
		}
		chain := chainOf(key, all)
		if len(chain) == 0 || chain[0] == all[0] {
			break
		}
		for _, cert := range chain {
			ordered = appendCertificate(ordered, cert.Raw)
		}
		return ordered
	}
	return text
}

func allows(cert *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(cert.ExtKeyUsage)+len(cert.UnknownExtKeyUsage) == 0 ||
		slices.Contains(cert.ExtKeyUsage, usage) || slices.Contains(cert.ExtKeyUsage, x509.ExtKeyUsageAny)
}

// mismatch says why the certificate and the key do not fit.
func (s *sources) mismatch(err error) error {
	problem := &Error{Key: s.key.key}
	block, _ := pem.Decode(s.key.data)
	switch {
	case strings.Contains(err.Error(), "does not match"):
		problem.Problem = fmt.Sprintf("%s does not belong to %s: it is the key of another certificate", s.key.path, s.cert.path)
		problem.Hint = "renew both together; in a chain the certificate itself comes first"
	case block != nil && (block.Type == "ENCRYPTED PRIVATE KEY" || block.Headers["DEK-Info"] != ""):
		problem.Problem = s.key.path + " is encrypted"
		problem.Hint = "write it without a pass phrase: openssl pkey -in OLD -out NEW"
	default:
		problem.Problem = "there is no private key in " + s.key.path
		problem.Hint = "name a file in PEM, which has a line -----BEGIN PRIVATE KEY-----"
	}
	return problem
}

// certificates returns the certificates in the file. There must be at least one. Certificates that Go cannot parse are
// skipped, because some trust stores contain them.
func (f *source) certificates() (certs []*x509.Certificate, err error) {
	if f.err != nil {
		return nil, f.unreadable()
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
		return nil, &Error{Key: f.key, Problem: "the certificate in " + f.path + " cannot be read: " + err.Error()}
	}
	return nil, &Error{Key: f.key, Problem: "there is no certificate in " + f.path, Hint: "name a file in PEM, which has a line -----BEGIN CERTIFICATE-----"}
}

func (f *source) unreadable() error {
	problem := &Error{Key: f.key, Problem: "the file cannot be read: " + f.err.Error()}
	if errors.Is(f.err, errStorePassword) && f.secrets == (Secrets{}) {
		problem.Hint = "this setting takes no password, so name a PEM file; convert the store with: " +
			ConversionToPEM(f.path, "converted.pem")
	}
	return problem
}

// Missing returns the names that the certificate does not cover.
func Missing(cert *x509.Certificate, names []string) (missing []string) {
	for _, name := range names {
		if cert.VerifyHostname(name) != nil {
			missing = append(missing, name)
		}
	}
	return missing
}
