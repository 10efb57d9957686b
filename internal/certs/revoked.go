package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"time"
)

// trustStore has the authorities for the other side's certificates, and the revoked certificates.
type trustStore struct {
	authorities  *x509.CertPool                 // nil means the authorities of the system
	certificates []*x509.Certificate            // the content of authorities
	path         string                         // of their file
	revoked      map[string]map[string]struct{} // serial numbers by issuer
	crlExpiry    time.Time                      // when the first list expires; zero means never
}

func (f *pemFiles) loadTrustStore() (trustStore, error) {
	var t trustStore
	if f.ca.path == "" {
		return t, nil
	}

	authorities, err := f.ca.parseCertificates()
	if err != nil {
		return t, err
	}

	t.path = f.ca.path
	t.certificates = authorities
	t.authorities = x509.NewCertPool()
	for _, ca := range authorities {
		t.authorities.AddCert(ca)
	}

	if f.crl.path == "" {
		return t, nil
	}
	if f.crl.err != nil {
		return t, f.crl.unreadableFileError()
	}
	return t, t.loadRevocationLists(&f.crl, authorities)
}

// loadRevocationLists reads revocation lists in PEM, or one list in DER.
func (t *trustStore) loadRevocationLists(file *pemFile, authorities []*x509.Certificate) error {
	var lists [][]byte
	for block, rest := pem.Decode(file.data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "X509 CRL" {
			lists = append(lists, block.Bytes)
		}
	}

	if lists == nil {
		lists = [][]byte{file.data}
	}

	t.revoked = make(map[string]map[string]struct{})
	for _, der := range lists {
		list, err := x509.ParseRevocationList(der)
		if err != nil {
			return &Error{
				Key:     file.settingKey,
				Problem: "there is no revocation list in " + file.path + ": " + err.Error(),
				Hint:    "name a CRL in PEM or DER",
			}
		}

		if !slices.ContainsFunc(authorities, func(ca *x509.Certificate) bool {
			return bytes.Equal(ca.RawSubject, list.RawIssuer) && list.CheckSignatureFrom(ca) == nil
		}) {
			return &Error{
				Key: file.settingKey,
				Problem: "the revocation list in " + file.path + " is not signed by a CA in client_ca, but by " +
					list.Issuer.String(),
				Hint: "add that certificate to client_ca",
			}
		}

		t.addRevocationList(list)
	}

	return nil
}

func (t *trustStore) addRevocationList(list *x509.RevocationList) {
	issuer := string(list.RawIssuer)
	if t.revoked[issuer] == nil {
		t.revoked[issuer] = make(map[string]struct{}, len(list.RevokedCertificateEntries))
	}
	for _, entry := range list.RevokedCertificateEntries {
		t.revoked[issuer][string(entry.SerialNumber.Bytes())] = struct{}{}
	}
	if next := list.NextUpdate; !next.IsZero() && (t.crlExpiry.IsZero() || next.Before(t.crlExpiry)) {
		t.crlExpiry = next
	}
}

// checkNotRevoked refuses a client if every chain from its certificate to an authority has a revoked certificate.
// Unlike VerifyPeerCertificate, it runs for each handshake.
func (t trustStore) checkNotRevoked(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 || slices.ContainsFunc(state.VerifiedChains, t.hasNoRevokedCert) {
		return nil
	}
	return errors.New("the client's certificate is revoked: " + state.PeerCertificates[0].Subject.String())
}

func (t trustStore) hasNoRevokedCert(chain []*x509.Certificate) bool {
	return !slices.ContainsFunc(chain, func(cert *x509.Certificate) bool {
		_, revoked := t.revoked[string(cert.RawIssuer)][string(cert.SerialNumber.Bytes())]
		return revoked
	})
}
