package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"
)

// ClientAuth says whether clients need certificates.
type ClientAuth int

// If a client sends a certificate, it must be valid.
const (
	None    ClientAuth = iota // clients are not asked
	Want                      // clients may send one
	Require                   // clients must send one
)

// ServerOptions configure a TLS server.
type ServerOptions struct {
	Cert, Key  string // PEM files; the certificate is followed by its intermediates
	ClientAuth ClientAuth
	ClientCA   string   // authorities that sign client certificates
	CRL        string   // revoked certificates; an authority without a list has revoked none
	Names      []string // host names that clients connect to
	// is called once for each problem while a client waits; it must be fast and must not call Status
	Tell func(error)
}

// Server is the server side of TLS.
type Server struct {
	options ServerOptions
	store   reloadingStore
}

// NewServer reads the files. All of them must be valid. Only a missing name in the certificate is accepted, with a
// warning, because clients may expect that certificate. A later certificate must have all names of the current one. It
// returns joined *Error.
func NewServer(options ServerOptions) (*Server, error) { return newServer(options, time.Now) }

func newServer(o ServerOptions, now func() time.Time) (*Server, error) {
	switch {
	case o.Cert == "" || o.Key == "":
		return nil, &Error{Key: "cert", Problem: "a listener with TLS needs cert and key", Hint: "set both"}
	case o.ClientAuth != None && o.ClientCA == "":
		// otherwise crypto/tls would accept every certificate that the system trusts
		return nil, &Error{
			Key:     "client_ca",
			Problem: "no CA is set to check client certificates",
			Hint:    "name a file with the CA that signs them",
		}
	case o.ClientAuth == None && (o.ClientCA != "" || o.CRL != ""):
		return nil, &Error{
			Key:     "client_auth",
			Problem: "client certificates are off, so client_ca and crl have no effect",
			Hint:    "write want or require",
		}
	}

	s := &Server{options: o}
	s.store = reloadingStore{
		build:         s.buildSnapshot,
		onProblem:     o.Tell,
		now:           now,
		checkInterval: fileCheckInterval,
		files: pemFiles{
			cert: pemFile{settingKey: "cert", path: o.Cert},
			key:  pemFile{settingKey: "key", path: o.Key},
			ca:   pemFile{settingKey: "client_ca", path: o.ClientCA},
			crl:  pemFile{settingKey: "crl", path: o.CRL},
		},
	}

	if errs := s.store.loadInitialFiles(); errs != nil {
		return nil, errors.Join(errs...)
	}
	return s, nil
}

// Config returns the configuration for all connections. It uses new files automatically.
func (s *Server) Config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: s.configForHandshake}
}

// configForHandshake resets the connection if our certificate has expired. Some clients, such as Java's, stop for good
// after a TLS alert or a bad certificate. After a reset they try again, and find the renewed certificate.
func (s *Server) configForHandshake(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	current := s.store.refreshedSnapshot()
	if s.store.now().Before(current.pair.Leaf.NotAfter) {
		return current.config, nil
	}
	if tcp, ok := hello.Conn.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // a failure shows up in Close
	}
	return nil, errors.Join(errCertificateExpired, hello.Conn.Close())
}

var errCertificateExpired = errors.New("our certificate has expired")

// Status also checks the files, so that it is correct even if no client connects.
func (s *Server) Status() Status { return s.store.refreshedStatus() }

func (s *Server) buildSnapshot(files *pemFiles, last snapshot, now time.Time) (next snapshot, errs []error) {
	next = last
	if pair, err := files.loadKeyPair(x509.ExtKeyUsageServerAuth, last.validityCheckTime(now)); err != nil {
		errs = append(errs, err)
	} else {
		missing := UncoveredNames(pair.Leaf, s.options.Names)
		lost := slices.DeleteFunc(slices.Clone(missing), func(name string) bool {
			return last.pair == nil || slices.Contains(last.missingNames, name)
		})
		if len(lost) > 0 {
			errs = append(errs, missingNamesError(files.cert, pair, lost))
		} else {
			next.pair = pair
			next.missingNames = missing
		}
	}

	if trust, err := files.loadTrustStore(); err != nil {
		errs = append(errs, err)
	} else {
		next.trust = trust
	}
	if next.pair == nil {
		return next, errs
	}

	next.config = &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{*next.pair},
		ClientAuth: [...]tls.ClientAuthType{tls.NoClientCert, tls.VerifyClientCertIfGiven,
			tls.RequireAndVerifyClientCert}[s.options.ClientAuth],
		ClientCAs:                   next.trust.authorities,
		VerifyConnection:            next.trust.checkNotRevoked,
		SessionTicketsDisabled:      true, // a resumed session would ignore new authorities
		DynamicRecordSizingDisabled: true, // otherwise the first 128 KiB are sent in small records
	}
	return next, errs
}
