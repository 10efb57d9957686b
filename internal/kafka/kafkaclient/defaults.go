package kafkaclient

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
)

// The types of this package are public through aliases, so this file has functions instead of methods.

// Defaults has the TLS settings and credentials that ackproxy's own connections to one cluster inherit. Its fields are
// exported so that it reaches stock plugins.
type Defaults struct {
	Bootstrap  []string          // the known addresses of the cluster
	TLS        *TLS              // from the configuration; may be nil
	SASL       *SASL             // from the configuration; may be nil
	Properties *clientprops.File // supplies what the configuration lacks; may be nil
}

// SetDefaults gives Resolve the defaults of kafka_client. For each cluster, the first entry that shares an address with
// it applies.
func SetDefaults(up *Upstream, defaults []Defaults) { up.defaults = defaults }

// HasDefaults reports whether kafka_client applies to the cluster at some addresses. up may be nil.
func HasDefaults(up *Upstream, addresses []string) bool { return up.defaultsFor(addresses) != nil }

func (u *Upstream) defaultsFor(addresses []string) *Defaults {
	if u == nil {
		return nil
	}
	for i := range u.defaults {
		if SharesAddress(u.defaults[i].Bootstrap, addresses) {
			return &u.defaults[i]
		}
	}
	return nil
}

// SharesAddress reports whether two lists of host:port have an address in common. It looks up no names.
func SharesAddress(a, b []string) bool {
	return slices.ContainsFunc(a, func(one string) bool {
		return slices.ContainsFunc(b, func(other string) bool {
			return canonicalAddress(one) == canonicalAddress(other)
		})
	})
}

func canonicalAddress(address string) string {
	address = strings.ToLower(address)
	if port, ok := strings.CutPrefix(address, "localhost:"); ok {
		return "127.0.0.1:" + port
	}
	return address
}

// HasCredentials reports whether a cluster has SASL credentials or a client certificate.
func HasCredentials(c Cluster) bool { return c.SASL != nil || (c.TLS != nil && c.TLS.Cert != "") }

// WithoutCredentials returns the cluster with only its addresses and what verifies the brokers.
func WithoutCredentials(c Cluster) Cluster {
	return Cluster{Bootstrap: c.Bootstrap, TLS: c.TLS.withoutClientCert()}
}

// WithExtras returns TLS settings whose files are opened as a properties file says.
func WithExtras(t TLS, extras certs.Extras) *TLS {
	t.extras = extras
	return &t
}

// withDefaults fills what a cluster lacks. A cluster with credentials of its own takes none, so that two identities
// never mix.
func (c Cluster) withDefaults(d *Defaults) Cluster {
	from := d.toCluster()
	if HasCredentials(c) {
		from = WithoutCredentials(from)
	}
	c.SASL = cmp.Or(c.SASL, from.SASL)
	c.TLS = c.TLS.withFallback(from.TLS)
	return c
}

func (d *Defaults) toCluster() Cluster {
	c := Cluster{TLS: d.TLS, SASL: d.SASL}
	file := d.Properties
	if file == nil {
		return c
	}
	if c.SASL == nil && file.SASL != nil {
		c.SASL = saslFromProperties(file, d.Bootstrap)
	}
	if t := file.TLS; t != nil {
		extras := certs.Extras{CA: t.CA.Secrets, Cert: t.Cert.Secrets, Key: t.Key.Secrets, OnlyTLS13: t.OnlyTLS13}
		c.TLS = c.TLS.withFallback(&TLS{CA: t.CA.Path, Cert: t.Cert.Path, Key: t.Key.Path, extras: extras})
	}

	return c
}

// Check reads the files of the defaults. It returns joined *policy.ConfigError, with keys such as tls.ca.
func (d *Defaults) Check() error {
	c := d.toCluster()
	c.Bootstrap = []string{anyBroker}
	_, err := c.Options("")
	return err
}

// withFallback returns t, with what it lacks taken from other. Either may be nil.
func (t *TLS) withFallback(other *TLS) *TLS {
	if t == nil || other == nil {
		return cmp.Or(t, other)
	}

	merged := *t
	if t.CA == "" {
		merged.CA, merged.extras.CA = other.CA, other.extras.CA
	}
	if t.Cert == "" {
		merged.Cert, merged.extras.Cert = other.Cert, other.extras.Cert
		merged.Key, merged.extras.Key = other.Key, other.extras.Key
	}

	merged.ServerName = cmp.Or(t.ServerName, other.ServerName)
	merged.extras.OnlyTLS13 = t.extras.OnlyTLS13 || other.extras.OnlyTLS13
	return &merged
}

// withoutClientCert returns t without its client certificate. t may be nil.
func (t *TLS) withoutClientCert() *TLS {
	if t == nil {
		return nil
	}
	return &TLS{
		CA:         t.CA,
		ServerName: t.ServerName,
		extras:     certs.Extras{CA: t.extras.CA, OnlyTLS13: t.extras.OnlyTLS13},
	}
}
