// Package certs loads the TLS settings for both sides of the proxy and keeps them up to date. It also finds out the
// principal of a client certificate. Start with Server and Client.
//
// Certificates, authorities and revocation lists are PEM files that others renew, such as cert-manager. The package
// checks the files when a connection begins, at most once a second. Broken files never replace good ones.
package certs

import "github.com/ackproxy/ackproxy/policy"

// Error is a problem with a file or a setting, with a hint. Its key is relative to the section tls, as in "client_ca".
type Error = policy.ConfigError
