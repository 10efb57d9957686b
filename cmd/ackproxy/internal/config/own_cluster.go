package config

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// UpstreamAccess returns the settings with which ackproxy itself reaches the upstream, or nil if it has no connection
// of its own there. It prefers settings with credentials. Settings for another cluster do not count, so their
// credentials go nowhere else.
func (c *Config) UpstreamAccess() *kafkaclient.Cluster {
	clusters := slices.DeleteFunc(c.internalClientClusters(), func(one kafkaclient.Cluster) bool {
		return !kafkaclient.IsUpstream(one)
	})
	if len(clusters) == 0 {
		return nil
	}
	return &clusters[max(0, slices.IndexFunc(clusters, kafkaclient.HasCredentials))]
}

// internalClientClusters returns the settings of ackproxy's own connections: kafka_client, then the DLQ policies, then
// the Kafka sinks.
func (c *Config) internalClientClusters() (all []kafkaclient.Cluster) {
	upstream := c.Upstream.Client()
	if kafkaclient.HasDefaults(upstream, upstream.Bootstrap) {
		all = append(all, kafkaclient.Cluster{}.Resolve(upstream))
	}

	for _, p := range c.Policies {
		if p.Origin() != "dlq" {
			continue
		}
		parsed, _ := dlq.ParseWithUpstream(p.Config, upstream) // a policy with errors has no addresses
		if parsed.Source != nil {
			all = append(all, kafkaclient.Cluster(*parsed.Source))
		}
		all = append(all, kafkaclient.Cluster(parsed.Cluster))
	}

	for _, s := range c.Audit.Sinks {
		if s.Type == audit.Kafka {
			all = append(all, *s.Resolve(upstream).Cluster)
		}
	}
	return all
}

// OwnCertificates returns the distinct TLS settings with which ackproxy's own connections present a client
// certificate, except the certificate of upstream.tls. more has clusters that are not in the configuration.
func (c *Config) OwnCertificates(more ...kafkaclient.Cluster) (all []kafkaclient.TLS) {
	for _, cluster := range slices.Concat(c.internalClientClusters(), c.additionalDLQClusters(), more) {
		hasCertificate := cluster.TLS != nil && cluster.TLS.Cert != ""
		if hasCertificate && cluster.TLS.Cert != c.Upstream.TLS.Cert && !slices.Contains(all, *cluster.TLS) {
			all = append(all, *cluster.TLS)
		}
	}
	return all
}

// additionalDLQClusters returns the additional clusters of the DLQ policies.
func (c *Config) additionalDLQClusters() (all []kafkaclient.Cluster) {
	for _, p := range c.Policies {
		if p.Origin() != "dlq" {
			continue
		}
		parsed, _ := dlq.ParseWithUpstream(p.Config, c.Upstream.Client()) // a policy with errors has no clusters
		for _, name := range slices.Sorted(maps.Keys(parsed.Clusters)) {
			all = append(all, kafkaclient.Cluster(parsed.Clusters[name]))
		}
	}
	return all
}
