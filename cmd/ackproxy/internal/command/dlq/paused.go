package dlq

import (
	"context"
	"slices"
	"time"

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
	matchesGroup := func(paused pattern.Pattern) bool { return paused.Match(group) }
	return slices.ContainsFunc(p.queryClusters(ctx), func(c source.DLQCluster) bool {
		return slices.ContainsFunc(c.Paused, matchesGroup)
	})
}

// countSpooled returns how many dead letters wait in the proxy's spools.
func (p localProxy) countSpooled(ctx context.Context) (count int) {
	for _, c := range p.queryClusters(ctx) {
		count += int(c.Spooled)
	}
	return count
}

// queryClusters returns what the proxy says about its brokers.
func (p localProxy) queryClusters(ctx context.Context) []source.DLQCluster {
	baseURL, err := localProxyURL(p.admin)
	if err != nil || len(p.brokers) == 0 || !source.IsOnThisMachine(baseURL) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, pauseQueryTimeout)
	defer cancel()
	clusters, _ := source.QueryDLQClusters(ctx, baseURL) // often no proxy runs here
	return slices.DeleteFunc(clusters, func(c source.DLQCluster) bool {
		return !kafkaclient.SharesAddress(c.Brokers.Addresses, p.brokers)
	})
}
