package proxy

import "github.com/ackproxy/ackproxy/internal/certs"

// The types of Config.ClientTLS and Config.BrokerTLS. Certificates are PEM files, and renewed files are used without a
// restart.
type (
	// ListenerCerts has the certificates for connections from clients. NewListenerCerts makes one.
	ListenerCerts = certs.Server
	// ListenerCertsOptions names the files Cert and Key. For client certificates, also set ClientAuth and ClientCA.
	ListenerCertsOptions = certs.ServerOptions
	// BrokerTLS has the certificates for connections to brokers. NewBrokerTLS makes one.
	BrokerTLS = certs.Client
	// BrokerTLSOptions names the files CA, Cert and Key. The zero value trusts the authorities of the system.
	BrokerTLSOptions = certs.ClientOptions
	// CertificateStatus says when a certificate expires, and what is wrong with its files.
	CertificateStatus = certs.Status
	// PrincipalRules derive a client's name from its certificate. ParsePrincipalRules makes them.
	PrincipalRules = certs.Rules
	// ClientAuth says whether clients need certificates.
	ClientAuth = certs.ClientAuth
)

// The values of ClientAuth. If a client sends a certificate, it must be valid.
const (
	ClientAuthNone    = certs.None    // clients are not asked
	ClientAuthWant    = certs.Want    // clients may send one
	ClientAuthRequire = certs.Require // clients must send one
)

// NewListenerCerts reads the files for ClientTLS.Certs. It joins all errors. Each is a *policy.ConfigError.
func NewListenerCerts(o ListenerCertsOptions) (*ListenerCerts, error) { return certs.NewServer(o) }

// NewBrokerTLS reads the files for Config.BrokerTLS. It joins all errors. Each is a *policy.ConfigError.
func NewBrokerTLS(o BrokerTLSOptions) (*BrokerTLS, error) { return certs.NewClient(o) }

// ParsePrincipalRules reads rules in the syntax of Kafka's ssl.principal.mapping.rules.
func ParsePrincipalRules(rules ...string) (PrincipalRules, error) { return certs.ParseRules(rules...) }
