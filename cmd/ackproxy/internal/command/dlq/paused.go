package dlq

import (
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// pauseQueryTimeout is short, because a redrive also finds a pause by itself, only later.
const pauseQueryTimeout = 2 * time.Second

// localProxy is where a proxy on this machine would answer, if it serves some brokers. The zero value is nowhere.
type localProxy struct {
	admin   string
	brokers []string
}

// isPaused reports whether the proxy pauses a whole group. To the brokers, a paused group looks like a running one.
func (p localProxy) isPaused(ctx context.Context, group string) bool {
	baseURL, err := cli.LocalAdminURL(p.admin)
	if err != nil || len(p.brokers) == 0 || !source.IsOnThisMachine(baseURL) {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, pauseQueryTimeout)
	defer cancel()
	clusters, _ := source.QueryDLQClusters(ctx, baseURL) // often no proxy runs here
	return slices.ContainsFunc(clusters, func(c source.DLQCluster) bool {
		matchesGroup := func(paused pattern.Pattern) bool { return paused.Match(group) }
		return kafkaclient.SharesAddress(c.Brokers.Addresses, p.brokers) && slices.ContainsFunc(c.Paused, matchesGroup)
	})
}
