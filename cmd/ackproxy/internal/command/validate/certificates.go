package validate

import (
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// proxyCertificate is a certificate that the proxy uses.
type proxyCertificate struct {
	Key  string    `json:"key"`
	Ends time.Time `json:"ends"`
}

func formatUTCMinute(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// inspection collects certificates and their warnings: a certificate or a trusted CA has expired or will expire soon, or
// a certificate lacks the name that clients connect to. A running process logs these warnings itself.
type inspection struct {
	file         string
	certificates []proxyCertificate
	warnings     []config.Problem
}

func (i *inspection) add(side string, status certs.Status) {
	if !status.Expires.IsZero() {
		i.certificates = append(i.certificates, proxyCertificate{Key: side + ".cert", Ends: status.Expires})
	}

	for _, problem := range status.Problems {
		for _, m := range config.SplitConfigErrors(settings.PrefixErrorKey(side, problem)) {
			// Several connections may share a trust store.
			isKnown := slices.ContainsFunc(i.warnings, func(known config.Problem) bool {
				return m.Key == side+".ca" && known.Problem == m.Problem
			})
			if !isKnown {
				i.warnings = append(i.warnings, config.Problem{File: i.file, Key: m.Key, Problem: m.Problem, Hint: m.Hint})
			}
		}
	}
}

func (i *inspection) addOwnClients(all []kafkaclient.TLS) {
	for _, own := range all {
		if client, err := kafkaclient.LoadCertificate(own, nil); err == nil {
			i.add("kafka_client.tls", client.Status())
		}
	}
}

// inspectProxyCertificates returns the certificates of the proxy, with warnings.
func inspectProxyCertificates(c config.Config, file string, brokers []int32) ([]proxyCertificate, []config.Problem) {
	found := inspection{file: file}
	if t := &c.Listen.TLS; t.Enabled() {
		if server, err := t.Server(nil, c.ServerNames(brokers...)...); err == nil {
			found.add("listen.tls", server.Status())
		}
	}
	if t := &c.Upstream.TLS; t.Enabled {
		if client, err := t.Client(nil); err == nil {
			found.add("upstream.tls", client.Status())
		}
	}

	found.addOwnClients(c.OwnCertificates())
	return found.certificates, found.warnings
}

// certificateWarnings returns the warnings for the connections of a reader.
func (r *readerFlags) certificateWarnings(cmd *cobra.Command, file string) []config.Problem {
	// checkReaderAccess reports the errors
	auditCluster, _, _ := r.from.Cluster(cmd)
	source, _ := r.from.SourceCluster(cmd, r.source)

	found := inspection{file: file}
	found.addOwnClients(new(config.Config).OwnCertificates(source, auditCluster))
	return found.warnings
}
