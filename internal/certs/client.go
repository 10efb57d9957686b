package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// ClientOptions configure a TLS client.
type ClientOptions struct {
	CA         string // PEM file; empty means the authorities of the system
	Cert, Key  string // PEM files; empty means no client certificate
	ServerName string // expected name of the server; empty means the host
	// Principals is a directory with a certificate for each principal, as in alice/tls.crt and alice/tls.key for
	// User:alice. A Secret of type kubernetes.io/tls can be mounted there directly. In directory names, all characters
	// except letters, digits, dot, dash, underscore and tilde are percent-encoded, and so is a dot at the beginning:
	// CN%3Dalice%2CO%3DExample.
	Principals string
	Tell       func(error) // as in ServerOptions
}

// Client is the client side of TLS. It always verifies the server.
type Client struct {
	options         ClientOptions
	onlyTLS13       bool
	certificateHint string
	store           reloadingStore
}

// NewClient reads the files. All of them must be valid. It returns joined *Error.
func NewClient(options ClientOptions) (*Client, error) { return NewClientWith(options, Extras{}, nil) }

// NewClientWith is like NewClient, with the settings of a properties file.
func NewClientWith(options ClientOptions, extras Extras, reread RereadFunc) (*Client, error) {
	return newClient(options, extras, reread, time.Now)
}

func newClient(o ClientOptions, extras Extras, reread RereadFunc, now func() time.Time) (*Client, error) {
	if (o.Cert == "") != (o.Key == "") {
		return nil, &Error{Key: "cert", Problem: "cert and key belong together", Hint: "set both or neither"}
	}
	if info, err := os.Stat(o.Principals); o.Principals != "" && (err != nil || !info.IsDir()) {
		return nil, &Error{
			Key:     "principals",
			Problem: o.Principals + " is not a directory",
			Hint:    "it needs a directory for each principal, with tls.crt and tls.key",
		}
	}

	c := &Client{options: o, onlyTLS13: extras.OnlyTLS13, certificateHint: extras.CertificateHint}
	c.store = reloadingStore{
		build:         buildClientSnapshot,
		onProblem:     o.Tell,
		caUsage:       caUsageOf(o.CA),
		now:           now,
		checkInterval: fileCheckInterval,
		files: pemFiles{
			cert: pemFile{settingKey: "cert", path: o.Cert, secrets: extras.Cert, reread: reread},
			key:  pemFile{settingKey: "key", path: o.Key, secrets: extras.Key, reread: reread},
			ca:   pemFile{settingKey: "ca", path: o.CA, secrets: extras.CA, reread: reread},
		},
	}

	if errs := c.store.loadInitialFiles(); errs != nil {
		return nil, errors.Join(errs...)
	}
	return c, nil
}

func buildClientSnapshot(files *pemFiles, last snapshot, now time.Time) (next snapshot, errs []error) {
	next = last
	if keys, err := files.loadClientKeys(last.clientKeys, now); err != nil {
		errs = append(errs, err)
	} else {
		next.clientKeys = keys
	}

	if trust, err := files.loadTrustStore(); err != nil {
		errs = append(errs, err)
	} else {
		next.trust = trust
	}

	next.config = &tls.Config{
		MinVersion:                  tls.VersionTLS12,
		RootCAs:                     next.trust.authorities,
		DynamicRecordSizingDisabled: true,
	}

	return next, errs
}

// Lends reports whether all clients of the proxy share one certificate.
func (c *Client) Lends() bool { return c.options.Cert != "" && c.options.Principals == "" }

// OnlyPrincipals reports whether principals have certificates, but the proxy has none for its own connections.
func (c *Client) OnlyPrincipals() bool { return c.options.Cert == "" && c.options.Principals != "" }

// Config returns the configuration for one connection, from the current files. host may be empty if a tls.Dialer sets
// it; a certificate then needs alternative names.
func (c *Client) Config(host string) *tls.Config {
	current := c.store.refreshedSnapshot()
	config := current.config.Clone()
	current.clientKeys.addToConfig(config, c.store.now())
	config.ServerName = cmp.Or(c.options.ServerName, host)
	if c.onlyTLS13 {
		config.MinVersion = tls.VersionTLS13
	}
	if c.options.CA != "" && config.ServerName != "" {
		config.InsecureSkipVerify = true // VerifyConnection replaces the check
		config.VerifyConnection = newServerVerifier(current.trust, c.store.caUsage, config.ServerName)
	}
	return config
}

// ConfigFor returns the configuration for one connection on behalf of a verified principal, with that principal's
// certificate. If the principal has none, it returns an error, and never uses another certificate. Without a directory
// of principals, it is the same as Config.
func (c *Client) ConfigFor(principal, host string) (*tls.Config, error) {
	if c.options.Principals == "" {
		return c.Config(host), nil
	}

	name, isUser := strings.CutPrefix(principal, userPrefix)
	if !isUser || name == "" {
		return nil, &Error{
			Key:     "principals",
			Problem: "there is no certificate for " + cmp.Or(principal, "an unknown client"),
		}
	}

	dir := filepath.Join(c.options.Principals, escapePathElement(name))
	files := pemFiles{
		cert: pemFile{settingKey: "principals", path: filepath.Join(dir, "tls.crt")},
		key:  pemFile{settingKey: "principals", path: filepath.Join(dir, "tls.key")},
	}

	files.readConsistently()
	if errors.Is(files.cert.err, fs.ErrNotExist) {
		return nil, &Error{
			Key:     "principals",
			Problem: "there is no certificate for " + principal,
			Hint:    "put tls.crt and tls.key into " + dir,
		}
	}

	pair, err := files.loadKeyPair(x509.ExtKeyUsageClientAuth, c.store.now())
	if err != nil {
		return nil, err
	}

	config := c.Config(host)
	config.Certificates = []tls.Certificate{*pair}
	return config, nil
}

// Status also checks the files.
func (c *Client) Status() Status { return c.store.refreshedStatus() }

// escapePathElement encodes a name as a single path element, so that names like "../x" or Kubernetes' "..data" cannot
// lead elsewhere.
func escapePathElement(name string) string {
	encoded := strings.ReplaceAll(url.QueryEscape(name), "+", "%20")
	if strings.HasPrefix(encoded, ".") {
		return "%2E" + encoded[1:]
	}
	return encoded
}
