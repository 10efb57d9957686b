package kafkaclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

// SecurityError says that a listener needs other TLS or SASL settings than the client has, and how to supply them.
type SecurityError struct {
	Address       string
	Problem, Hint string
	NeedsSASL     bool
}

// Error implements error.
func (e *SecurityError) Error() string {
	if e.Hint == "" {
		return e.Address + " " + e.Problem
	}
	return fmt.Sprintf("%s %s (%s)", e.Address, e.Problem, e.Hint)
}

const (
	probeTimeout = 2 * time.Second
	// diagnosisTTL keeps a client that retries from probing the broker each time.
	diagnosisTTL = 30 * time.Second
)

// diagnoser finds out why a listener refuses a client. A broker only closes the connection, so that takes a probe,
// which sends no secret.
type diagnoser struct {
	cluster Cluster
	usesTLS bool
	connect connectFunc

	mu     sync.Mutex
	probed map[string]diagnosis // by address
}

type diagnosis struct {
	at    time.Time
	found *SecurityError // nil: the probe has shown nothing
}

// explainConnectError returns a *SecurityError for the failed first request to an address, or the same error if there
// is no evidence. During a lasting failure, an earlier diagnosis serves for longer.
func (d *diagnoser) explainConnectError(
	ctx context.Context,
	address string,
	err error,
	isPersistentFailure bool,
) error {
	if found := d.diagnoseFromError(address, err); found != nil {
		return found
	}
	if _, responded := errors.AsType[*kerr.Error](err); responded || errors.Is(err, ErrToken) ||
		failover.IsNoResponse(err) {
		return err
	}

	d.mu.Lock()
	last := d.probed[address]
	d.mu.Unlock()

	if age := time.Since(last.at); age > 10*diagnosisTTL || (age > diagnosisTTL && !isPersistentFailure) {
		last = diagnosis{at: time.Now(), found: d.probeListenerSecurity(ctx, address)}
		d.mu.Lock()
		d.probed[address] = last
		d.mu.Unlock()
	}
	if last.found == nil {
		return err
	}
	return last.found
}

// diagnoseFromError recognises the errors that need no probe. It returns nil for others.
func (d *diagnoser) diagnoseFromError(address string, err error) *SecurityError {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	hasCertificate := d.cluster.TLS != nil && d.cluster.TLS.Cert != ""
	switch {
	case certs.IsExpiredCA(err):
		return &SecurityError{
			Address: address,
			Problem: "cannot be verified: " + certs.Explain(err),
		}
	case unverified:
		return &SecurityError{
			Address: address,
			Problem: "cannot be verified: " + certs.Explain(err),
			Hint:    d.formatSettingHint("the brokers' trust store", "tls.ca or tls.server_name"),
		}
	case errors.Is(err, certs.ErrNoClientKey):
		return &SecurityError{
			Address: address,
			Problem: "asks for a TLS client certificate, and the key store's certificate is not for clients",
			Hint:    certs.ClientUsageHint + ", or remove the key store if a certificate is optional",
		}
	case isTLSAlert(err) && strings.Contains(err.Error(), "certificate") && !hasCertificate:
		return &SecurityError{
			Address: address,
			Problem: "requires a TLS client certificate",
			Hint:    d.formatSettingHint("a key store", "tls.cert and tls.key"),
		}
	case errors.Is(err, kerr.IllegalSaslState):
		return &SecurityError{
			Address: address,
			Problem: "does not use SASL",
			Hint:    "use the address of a SASL listener, or remove the SASL settings",
		}
	}

	return nil
}

func (d *diagnoser) probeListenerSecurity(ctx context.Context, address string) *SecurityError {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	if d.cluster.SASL == nil {
		if mechanisms, err := d.querySASLMechanisms(ctx, address); err == nil {
			return &SecurityError{
				Address:   address,
				NeedsSASL: true,
				Hint:      d.formatSettingHint("SASL credentials", "sasl"),
				Problem:   fmt.Sprintf("requires SASL authentication with one of %.40q", mechanisms),
			}
		}
	}

	if !d.usesTLS && SpeaksTLS(ctx, address) {
		return &SecurityError{
			Address: address,
			Problem: "requires TLS",
			Hint:    d.formatSettingHint("security.protocol=SSL or SASL_SSL", "tls"),
		}
	}
	return nil
}

func (d *diagnoser) querySASLMechanisms(ctx context.Context, address string) ([]string, error) {
	conn, err := d.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	return Mechanisms(conn, "ackproxy-probe")
}

// formatSettingHint says how to supply a setting: in a properties file, or under some YAML keys.
func (d *diagnoser) formatSettingHint(propertiesHint, yamlKeys string) string {
	if other := d.cluster.defaultsBelongTo; other != "" {
		return "kafka_client applies only to " + other +
			": if this is the same cluster, use that address or --bootstrap-server; " +
			"otherwise give --command-config FILE for it, or set " + yamlKeys + " beside its bootstrap"
	}
	return "give --command-config FILE with " + propertiesHint + ", or set " + yamlKeys +
		" in kafka_client or in the cluster's own settings"
}

func isTLSAlert(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return ok && alert.Op == "remote error"
}
