package config

import (
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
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
		parsed := p.settings.DLQ // a policy with errors has no addresses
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

// OwnCertificates returns the distinct TLS settings with which ackproxy's own connections present a client certificate,
// or trust configured CAs. The certificate of upstream.tls is left out, because the proxy watches it.
func (c *Config) OwnCertificates(more ...kafkaclient.Cluster) (all []kafkaclient.TLS) {
	clusters := slices.Concat(c.internalClientClusters(), c.additionalDLQClusters(), c.auditPolicyClusters(), more)
	for _, cluster := range clusters {
		if cluster.TLS != nil && cluster.TLS.Cert == c.Upstream.TLS.Cert {
			cluster = kafkaclient.WithoutCredentials(cluster)
		}
		hasFiles := cluster.TLS != nil && (cluster.TLS.Cert != "" || cluster.TLS.CA != "")
		if hasFiles && !slices.Contains(all, *cluster.TLS) {
			all = append(all, *cluster.TLS)
		}
	}
	return all
}

// auditPolicyClusters returns the clusters of the Kafka sinks of the audit policies.
func (c *Config) auditPolicyClusters() (all []kafkaclient.Cluster) {
	for _, p := range c.Policies {
		for _, s := range p.settings.Audit.Sinks {
			if s.Type == audit.Kafka {
				all = append(all, *s.Resolve(c.Upstream.Client()).Cluster)
			}
		}
	}
	return all
}

// additionalDLQClusters returns the additional clusters of the DLQ policies.
func (c *Config) additionalDLQClusters() (all []kafkaclient.Cluster) {
	for _, p := range c.Policies {
		parsed := p.settings.DLQ
		for _, name := range slices.Sorted(maps.Keys(parsed.Clusters)) {
			all = append(all, kafkaclient.Cluster(parsed.Clusters[name]))
		}
	}
	return all
}
