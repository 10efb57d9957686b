package app

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// upstreamClientOptions returns the options for ackproxy's own access to the upstream, or nil.
func (a *App) upstreamClientOptions() (options []kgo.Opt) {
	if c := a.config.UpstreamAccess(); c != nil {
		cluster := kafkaclient.WithBackoff(*c, new(backoff.Urgency))
		options, _ = cluster.Options("ackproxy-page") // the policy or sink with these settings reports the error
	}
	return options
}

func (a *App) brokerConfirmedGroups() (names []string) {
	for _, g := range a.groupLister.Groups() {
		names = append(names, g.Name)
	}
	return names
}
