package kafkaclient

import (
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// renewalCheckInterval is how often watched files are checked while nothing connects.
const renewalCheckInterval = 10 * time.Second

// watchedCertificates has a *certs.Client for each TLS value that WatchCertificate was given. Connections prefer it,
// so that the log and the metric describe the very certificate that the brokers see.
var watchedCertificates sync.Map

// RereadStore is the certs.RereadFunc for properties files.
func RereadStore(origin certs.Origin, name string) (path string, secrets certs.Secrets, err error) {
	data, err := files.Read(origin.Path)
	if err != nil {
		return "", secrets, err
	}

	otherSettings := clientprops.Overrides{SASL: true, ServerName: true, CA: name != "ca", Certificate: name == "ca"}
	file, mistakes, _ := clientprops.Parse(origin.Path, data, otherSettings)
	if len(mistakes) > 0 {
		return "", secrets,
			fmt.Errorf("%s:%d: %s: %s", origin.Path, mistakes[0].Line, mistakes[0].Key, mistakes[0].Problem)
	}

	isSameCluster := strings.Join(file.Bootstrap, ",") == origin.Bootstrap ||
		SharesAddress(file.Bootstrap, strings.Split(origin.Bootstrap, ","))
	if !isSameCluster || file.TLS == nil {
		return "", secrets, fmt.Errorf(
			"%s is incomplete, or now has other brokers or another protocol, which needs a restart", origin.Path)
	}

	store := map[string]clientprops.Store{"ca": file.TLS.CA, "cert": file.TLS.Cert, "key": file.TLS.Key}[name]
	if store.Path == "" {
		return "", secrets, fmt.Errorf("%s no longer names this store", origin.Path)
	}
	store.Secrets.Origin = origin
	return store.Path, store.Secrets, nil
}

// LoadCertificate reads the files of some TLS settings. warn, which may be nil, gets each later problem once.
func LoadCertificate(t TLS, warn func(error)) (*certs.Client, error) {
	options := certs.ClientOptions{CA: t.CA, Cert: t.Cert, Key: t.Key, ServerName: t.ServerName, Tell: warn}
	return certs.NewClientWith(options, t.extras, RereadStore)
}

// WatchCertificate is like LoadCertificate, and checks the files for renewals until ctx ends.
func WatchCertificate(ctx context.Context, t TLS, warn func(error)) (*certs.Client, error) {
	client, err := LoadCertificate(t, warn)
	if err != nil {
		return nil, err
	}

	watchedCertificates.Store(t, client)
	go func() {
		defer watchedCertificates.CompareAndDelete(t, client)
		CheckFilesRegularly(ctx, client)
	}()
	return client, nil
}

// CheckFilesRegularly lets a client report renewals and expiries while nothing connects, until ctx ends.
func CheckFilesRegularly(ctx context.Context, client *certs.Client) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(renewalCheckInterval):
			client.Status()
		}
	}
}

// tlsConfigs gives each connection the current certificates.
type tlsConfigs struct {
	settings  TLS
	unwatched *certs.Client
}

// loadConfigs reads the certificates. A nil TLS trusts the authorities of the system.
func (t *TLS) loadConfigs() (*tlsConfigs, error) {
	if t == nil {
		t = &TLS{}
	}
	client, err := LoadCertificate(*t, nil)
	return &tlsConfigs{settings: *t, unwatched: client}, err
}

// Config returns the configuration for one connection to a host.
func (c *tlsConfigs) Config(host string) *tls.Config {
	if watched, ok := watchedCertificates.Load(c.settings); ok {
		return watched.(*certs.Client).Config(host)
	}
	return c.unwatched.Config(host)
}
