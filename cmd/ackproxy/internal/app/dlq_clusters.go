package app

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// serveDLQClusters says where the dead letters are. The caller reads them there, with its own rights.
func (a *App) serveDLQClusters(w http.ResponseWriter, _ *http.Request) {
	var clusters []source.DLQCluster
	for _, p := range a.config.Policies {
		if p.Implementation() == "dlq" {
			clusters = append(clusters, a.describeDLQClusters(&p)...)
		}
	}

	if clusters == nil {
		upstream := a.describeBrokers(dlq.Cluster{})
		clusters = []source.DLQCluster{
			{Brokers: upstream, Source: upstream, Prefix: dlqname.Default.Prefix, Templates: dlqname.Default.Templates},
		}
	}

	paused := a.listGroupsPausedByRules()
	for i := range clusters {
		clusters[i].Paused = paused
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(clusters) // the caller has gone
}

func (a *App) listGroupsPausedByRules() (groups []pattern.Pattern) {
	for _, p := range a.rules {
		for _, rule := range p.Status().InForce {
			for _, group := range rule.PausedGroups() {
				groups = append(groups, pattern.Pattern(group))
			}
		}
	}
	return groups
}

func (a *App) describeDLQClusters(p *config.Policy) []source.DLQCluster {
	parsed := p.Settings().DLQ
	names := config.DLQScheme(&parsed)
	main := source.DLQCluster{
		Policy:    p.Name,
		Brokers:   a.describeBrokers(parsed.Cluster),
		Source:    a.describeBrokers(dlq.Cluster{}),
		Prefix:    names.Prefix,
		Templates: names.Templates,
		Routing:   encodeRetryRouting(&parsed),
	}
	if parsed.Source != nil {
		main.Source = a.describeBrokers(*parsed.Source)
	}
	for _, spool := range a.spools {
		if letters := spool(); letters.Policy == p.Name {
			main.Spooled = letters.Waiting + letters.Refused + letters.UncertainDenied
		}
	}

	clusters := []source.DLQCluster{main}
	for _, name := range slices.Sorted(maps.Keys(parsed.Clusters)) {
		other := main
		other.Cluster = name
		other.Routing = nil // jobs are retried only in the main cluster
		other.Brokers = a.describeBrokers(parsed.Clusters[name])
		clusters = append(clusters, other)
	}
	return clusters
}

// describeBrokers takes a cluster without addresses for the upstream.
func (a *App) describeBrokers(configured dlq.Cluster) source.Brokers {
	cluster := kafkaclient.Cluster(configured).Resolve(a.config.Upstream.Client())
	addresses, isSecure, _ := cluster.Seeds() // the settings were checked
	return source.Brokers{
		Addresses:      addresses,
		UsesTLS:        isSecure || cluster.TLS != nil,
		HasCredentials: kafkaclient.HasCredentials(cluster),
	}
}
