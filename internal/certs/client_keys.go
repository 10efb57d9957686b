package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"
)

// ErrNoClientKey ends a handshake in which the server asks for a certificate, if the key store has only a server's
// certificate. To send none could make the client anonymous without notice.
var ErrNoClientKey = errors.New("it asks for a client certificate, and the key store's certificate is not for clients")

// ClientUsageHint is the remedy for a certificate that is not for clients.
const ClientUsageHint = `ask for the usage "client auth"`

// clientKeys is what a client has found in its key store. The zero value sends no certificate.
type clientKeys struct {
	// pairs includes keys that are not valid now, because the choice changes with time while the store does not.
	pairs        []tls.Certificate
	isServerOnly bool // the store has keys, but none for clients
}

// loadClientKeys returns an error if the files must not replace the previous keys.
func (f *pemFiles) loadClientKeys(previous clientKeys, now time.Time) (clientKeys, error) {
	const usage = x509.ExtKeyUsageClientAuth

	// Java takes a key store without a client's key, so a working properties file may name such a store.
	isFirstKey := len(previous.pairs) == 0
	mayLackKey := isFirstKey && f.key.secrets != Secrets{}
	if f.cert.path == "" || (mayLackKey && errors.Is(f.key.err, errNoKey)) {
		return clientKeys{}, nil
	}

	stored, err := f.loadStoredKeyPairs()
	if err != nil {
		return clientKeys{}, err
	}

	var keys clientKeys
	for _, pair := range stored {
		if allowsKeyUsage(pair.Leaf, usage) {
			keys.pairs = append(keys.pairs, pair)
		}
	}

	switch {
	case len(keys.pairs) == 0 && mayLackKey:
		return clientKeys{isServerOnly: true}, nil
	case len(keys.pairs) == 0:
		return clientKeys{}, f.checkCertificate(stored[0].Leaf, usage, time.Time{})
	case isFirstKey: // an expired key must not prevent a start, because it may be renewed at any moment
		return keys, nil
	}
	return keys, f.checkCertificate(keys.offeredAt(now)[0].Leaf, usage, now)
}

// offeredAt returns the keys that are valid at a time, in the store's order, or else the key that expires last.
func (k clientKeys) offeredAt(now time.Time) []tls.Certificate {
	valid := slices.DeleteFunc(slices.Clone(k.pairs), func(pair tls.Certificate) bool {
		return now.Before(pair.Leaf.NotBefore) || now.After(pair.Leaf.NotAfter)
	})
	if len(valid) == 0 && len(k.pairs) > 0 {
		return []tls.Certificate{slices.MaxFunc(k.pairs, compareExpiry)}
	}
	return valid
}

// addToConfig sets how one connection responds if the server asks for a certificate.
func (k clientKeys) addToConfig(config *tls.Config, now time.Time) {
	config.Certificates = k.offeredAt(now) // a handshake takes the first one whose CA the server names
	if k.isServerOnly {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return nil, ErrNoClientKey
		}
	}
}

func compareExpiry(a, b tls.Certificate) int { return a.Leaf.NotAfter.Compare(b.Leaf.NotAfter) }
