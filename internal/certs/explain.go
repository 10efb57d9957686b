package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
)

// ErrIdentity means that a connection is refused because the broker would take its client for somebody else.
var ErrIdentity = errors.New("the broker could not tell who the client is")

// Explain says why a handshake failed, and what to do about it if that is known. In the text, "it" is the other side,
// which the caller must name first.
func Explain(err error) string {
	var record tls.RecordHeaderError
	var name x509.HostnameError
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var expiredCA *expiredCAError
	switch {
	case errors.As(err, &expiredCA):
		return expiredCA.Error()
	case errors.As(err, &record) && record.RecordHeader[0] == 0: // the first byte of a Kafka frame's size
		return "it uses Kafka without TLS (set security.protocol=SSL or SASL_SSL there)"
	case errors.As(err, &record):
		return "it does not use TLS"
	case errors.As(err, &name):
		return "its certificate is not for " + name.Host + " (" + strings.TrimPrefix(name.Error(), "x509: ") + ")"
	case errors.As(err, &unknown):
		return "its certificate is signed by a CA that is not trusted here" + describeUntrustedIssuer(err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "its certificate is not valid now: " + invalid.Detail
	case errors.As(err, &invalid) && invalid.Reason == x509.IncompatibleUsage:
		return `its certificate is for another use (a client's needs the usage "client auth", a server's "server auth")`
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return "it closed the connection during the handshake (maybe this port does not use TLS)"
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "it does not answer the handshake (maybe this port does not use TLS)"
	}

	return explainTLSAlert(err)
}

// IsExpiredCA reports whether a handshake failed only because a CA in our own trust store has expired.
func IsExpiredCA(err error) bool {
	_, isExpired := errors.AsType[*expiredCAError](err)
	return isExpired
}

func describeUntrustedIssuer(err error) string {
	var verification *tls.CertificateVerificationError
	if errors.As(err, &verification) && len(verification.UnverifiedCertificates) > 0 {
		return ": its issuer is " + verification.UnverifiedCertificates[0].Issuer.String()
	}
	return ""
}

// explainTLSAlert matches error texts, because crypto/tls has no types for the alerts of the other side.
func explainTLSAlert(err error) string {
	text := err.Error()
	for words, meaning := range map[string]string{
		"tls: client didn't provide a certificate": "it sent no certificate, and one is required (it has none, or none that a CA in client_ca has signed)",
		"remote error: tls: certificate required":  "it requires a client certificate (set cert and key)",
		"remote error: tls: bad certificate":       certificateRefusedText,
		// also matches "unknown certificate authority"
		"remote error: tls: unknown certificate":     certificateRefusedText,
		"remote error: tls: expired certificate":     certificateRefusedText,
		"remote error: tls: unsupported certificate": certificateRefusedText,
		// OpenSSL does not encrypt this alert as Go expects
		"local error: tls: bad record MAC":                  certificateRefusedText,
		"remote error: tls: protocol version not supported": "it supports neither TLS 1.2 nor TLS 1.3",
		"tls: client offered only unsupported versions":     "it supports neither TLS 1.2 nor TLS 1.3",
	} {
		if strings.Contains(text, words) {
			return meaning
		}
	}

	return text
}

const certificateRefusedText = "it refuses our certificate (check its name, its dates and its CA)"

// ServerNameHint is the remedy for brokers whose certificates lack their host names.
const ServerNameHint = "write kafka_client: {tls: {server_name: NAME}} in the YAML configuration, " +
	"with a name from the brokers' certificates"

// ExplainUpstream is like Explain, for a connection to a broker on behalf of clients. client may be nil.
func ExplainUpstream(client *Client, err error) string {
	if _, isName := errors.AsType[x509.HostnameError](err); isName {
		return Explain(err) + "; ackproxy always verifies host names: " + ServerNameHint
	}

	// Java's brokers send the alert for a bad certificate when they have got none.
	sendsNone := client != nil && client.options.Cert == "" && client.options.Principals == ""
	_, alert, _ := strings.Cut(err.Error(), "remote error: tls: ")
	if !sendsNone || !strings.Contains(alert, "certificate") {
		return Explain(err)
	}
	return "it requires a client certificate, and ackproxy sent none (" + cmp.Or(client.certificateHint,
		"set upstream.tls.principals, or upstream.tls.cert and key, whose identity all clients then get") + ")"
}

// ExplainLateAlert explains a TLS alert that came after the handshake. In TLS 1.3, a broker checks the proxy's
// certificate only then.
func ExplainLateAlert(client *Client, err error) error {
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		return errors.New(strings.Replace(err.Error(), alert.Error(), ExplainUpstream(client, alert), 1))
	}
	return err
}
