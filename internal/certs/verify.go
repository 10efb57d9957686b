package certs

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
)

// newServerVerifier verifies a server as crypto/tls does. But a certificate without alternative names counts for its
// common name, as it does for Kafka's clients. Only private authorities issue such certificates.
func newServerVerifier(trust trustStore, usage *caUsage, host string) func(tls.ConnectionState) error {
	return func(state tls.ConnectionState) error {
		options := x509.VerifyOptions{Roots: trust.authorities, Intermediates: x509.NewCertPool()}
		for _, cert := range state.PeerCertificates[1:] { // crypto/tls has refused a server without a certificate
			options.Intermediates.AddCert(cert)
		}

		leaf := state.PeerCertificates[0]
		chains, err := leaf.Verify(options)
		if err == nil {
			err = verifyHostnameOrCommonName(chains, host)
		} else if chains = trust.chainsToExpiredCAs(leaf, options); chains != nil {
			root := chains[0][len(chains[0])-1]
			err = &expiredCAError{ca: trust.describe(trust.latestRenewal(root)), cause: err}
		}

		// An expired CA counts too, or a process that starts after the expiry would judge the wrong CA.
		if chains != nil && verifyHostnameOrCommonName(chains, host) == nil {
			usage.record(chains)
		}
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
}

func verifyHostnameOrCommonName(chains [][]*x509.Certificate, host string) error {
	leaf := chains[0][0]
	if len(leaf.DNSNames)+len(leaf.IPAddresses)+len(leaf.URIs)+len(leaf.EmailAddresses) > 0 {
		return leaf.VerifyHostname(host)
	}

	name := leaf.Subject.CommonName
	// package x509 applies them to alternative names only
	if slices.ContainsFunc(slices.Concat(chains...), hasNameConstraints) {
		return fmt.Errorf(
			"the CA has name constraints, so the certificate needs an alternative name, not only the common name %q",
			name)
	}

	named := &x509.Certificate{DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		named = &x509.Certificate{IPAddresses: []net.IP{ip}}
	}
	return named.VerifyHostname(host)
}

func hasNameConstraints(ca *x509.Certificate) bool {
	return len(ca.PermittedDNSDomains)+len(ca.ExcludedDNSDomains)+len(ca.PermittedIPRanges)+len(ca.ExcludedIPRanges) > 0
}
