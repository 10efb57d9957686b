package roster

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// The log of an audit plugin has a run for each process of the plugin. Its status events state the start of the proxy.

func (p *Proxy) statesProxyStart() bool { return p.Status != nil || p.LastStatus != nil }

// orderTime sorts the runs of a proxy. Several runs of a plugin can state the same start.
func (p *Proxy) orderTime() time.Time {
	if coverage.IsOfPlugin(p.Stream) && !p.startEventAt.IsZero() {
		return p.startEventAt
	}
	return p.startedAt
}

// mayHaveOutlivedPlugin reports whether perhaps only the audit plugin was killed at the end of the run before.
func (p *Proxy) mayHaveOutlivedPlugin(before *Proxy) bool {
	proxyHasRestarted := p.statesProxyStart() && p.startedAt.After(before.LastSeen)
	return coverage.IsOfPlugin(before.Stream) && before.State == Killed && !proxyHasRestarted
}

// dropSupersededRuns removes the runs of a plugin whose proxy also has a built-in log. All runs have the same name.
func dropSupersededRuns(runs []Proxy) (remaining []Proxy) {
	for _, p := range runs {
		if !coverage.IsOfPlugin(p.Stream) || !slices.ContainsFunc(runs, p.isPluginOf) {
			remaining = append(remaining, p)
		}
	}
	return remaining
}

func (p *Proxy) isPluginOf(other Proxy) bool {
	switch {
	case coverage.IsOfPlugin(other.Stream):
		return false
	case p.statesProxyStart():
		return p.startedAt.Equal(other.startedAt)
	}
	return p.startedAt.After(other.startedAt) && p.startedAt.Before(other.LastSeen)
}
