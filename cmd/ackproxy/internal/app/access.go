package app

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// ownAccess returns the options for ownCluster, or nil.
func (a *App) ownAccess() (options []kgo.Opt) {
	if c := a.ownCluster(); c != nil {
		options, _ = c.Options("ackproxy-page") // its owner reports the error
	}
	return options
}

// ownCluster returns the settings with which dead letters or the audit log reach the cluster behind the proxy, or nil. Settings for
// another cluster do not count, so their login goes nowhere else.
func (a *App) ownCluster() *kafkaclient.Cluster {
	var clusters []kafkaclient.Cluster
	upstream := a.config.Upstream.Client()
	for _, p := range a.config.Policies {
		if p.Origin() != "dlq" {
			continue
		}
		parsed, _ := dlq.ParseWithUpstream(p.Config, upstream) // the policy has accepted its settings
		if parsed.Source != nil {
			clusters = append(clusters, kafkaclient.Cluster(*parsed.Source))
		}
		clusters = append(clusters, kafkaclient.Cluster(parsed.Cluster))
	}
	for _, s := range a.config.Audit.Sinks {
		if s.Type == audit.Kafka {
			clusters = append(clusters, *s.Resolve(upstream).Cluster)
		}
	}
	for _, c := range clusters {
		if c = c.Resolve(upstream); kafkaclient.IsUpstream(c) {
			return &c
		}
	}
	return nil
}

func (a *App) confirmedGroups() (names []string) {
	for _, g := range a.census.Groups() {
		names = append(names, g.Name)
	}
	return names
}
