package validate

import (
	"time"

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

// inspectProxyCertificates returns the certificates of the proxy, with warnings: a certificate has expired, will expire
// soon, or lacks the name that clients connect to. A running proxy logs these warnings itself.
func inspectProxyCertificates(
	c config.Config,
	file string,
	brokers []int32,
) (all []proxyCertificate, warnings []config.Problem) {
	add := func(side string, status certs.Status) {
		if !status.Expires.IsZero() {
			all = append(all, proxyCertificate{Key: side + ".cert", Ends: status.Expires})
		}
		for _, problem := range status.Problems {
			for _, m := range config.SplitConfigErrors(settings.PrefixErrorKey(side, problem)) {
				warnings = append(warnings, config.Problem{File: file, Key: m.Key, Problem: m.Problem, Hint: m.Hint})
			}
		}
	}

	if t := &c.Listen.TLS; t.Enabled() {
		if server, err := t.Server(nil, c.ServerNames(brokers...)...); err == nil {
			add("listen.tls", server.Status())
		}
	}
	if t := &c.Upstream.TLS; t.Enabled {
		if client, err := t.Client(nil); err == nil {
			add("upstream.tls", client.Status())
		}
	}

	for _, own := range c.OwnCertificates() {
		if client, err := kafkaclient.LoadCertificate(own, nil); err == nil {
			add("kafka_client.tls", client.Status())
		}
	}
	return all, warnings
}
