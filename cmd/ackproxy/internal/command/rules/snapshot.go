package rules

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/proxies"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

// proxy is what is known about a proxy that runs, or may run.
type proxy struct {
	id, name, release string
	groups            []string
	status            *proxystatus.Status // nil if it is not known
	lastStatus        *proxystatus.Status // set if the proxy is unresponsive
	noStatusReason    string              // a phrase that follows the proxy's name
	wasKilled         bool                // an earlier run was killed
	unresponsive      bool                // it may be gone
	terminating       bool                // its pod is terminating, so its files no longer change
	chosen            bool                // the user has named it, or it mounts the file
}

// anyRuleSet reports whether any rules of the proxy pass a test.
func (p *proxy) anyRuleSet(test func(proxystatus.RuleSet) bool) bool {
	return p.status != nil && slices.ContainsFunc(p.status.Rules, test)
}

func (p *proxy) hasRulesChecksum(sum string) bool {
	return p.anyRuleSet(func(set proxystatus.RuleSet) bool { return set.SHA256 == sum })
}

// isGroupListIncomplete is for an unresponsive proxy.
func (p *proxy) isGroupListIncomplete() bool {
	return len(p.groups) == 0 || (p.lastStatus != nil && p.lastStatus.GroupsOmitted > 0)
}

func (p *proxy) isReplicaOf(other proxy) bool {
	return roster.AreReplicas(&roster.Proxy{Name: p.name, Groups: p.groups},
		&roster.Proxy{Name: other.name, Groups: other.groups})
}

// fleetSnapshot has the proxies at one time.
type fleetSnapshot struct {
	proxies []proxy
	gaps    []string // why there may be others
	oneOnly bool     // it is the response of one proxy, which knows no others
	failed  bool     // nobody could be queried
}

func failedSnapshot(reason string) fleetSnapshot {
	return fleetSnapshot{gaps: []string{reason}, failed: true}
}

// proxyStatusQuery queries the proxies. It may reuse what settled has by id, instead of querying those again.
type proxyStatusQuery func(ctx context.Context, settled map[string]proxy) fleetSnapshot

func snapshotFromRoster(r roster.Roster, err error) fleetSnapshot {
	if err != nil {
		return failedSnapshot(err.Error())
	}

	s := fleetSnapshot{oneOnly: r.Basis == roster.FromProxy}
	for _, text := range r.Unread {
		s.gaps = append(s.gaps, "not read: "+text)
	}

	for _, row := range r.Proxies {
		p := proxy{
			id:      cmp.Or(row.Stream, row.Name),
			name:    row.Name,
			release: row.Release,
			groups:  row.Groups,
			status:  row.Status,
		}

		p.wasKilled = row.Kills > 0
		p.chosen = r.Basis != roster.FromHeartbeats
		switch {
		case row.State == roster.Stopped, row.State == roster.Killed:
			continue
		case row.State == roster.Silent, row.State == roster.Unknown:
			p.noStatusReason = "is gone, or cannot reach the audit topic"
			p.unresponsive = true
			p.lastStatus = row.LastStatus
		case p.status == nil:
			p.noStatusReason = "reports no status"
		}

		for _, g := range cmp.Or(p.status, p.lastStatus, &proxystatus.Status{}).Groups { // a roster keeps only so many
			p.groups = append(p.groups, g.Name)
		}
		s.proxies = append(s.proxies, p)
	}

	return s
}

// adminPortTimeout limits the wait for one response of an admin port.
const adminPortTimeout = 5 * time.Second

func newAdminPortObserver(baseURL string) proxyStatusQuery {
	return func(ctx context.Context, _ map[string]proxy) fleetSnapshot {
		ctx, cancel := context.WithTimeout(ctx, adminPortTimeout)
		defer cancel()
		return snapshotFromRoster(proxies.FromPort(ctx, baseURL))
	}
}

// newAuditTopicObserver reads an hour of heartbeats only once, for the proxies that have become unresponsive. It gives
// up in time for a pause to be of use: the audit's cluster may be a part of the incident.
func newAuditTopicObserver(topic *kafkalog.Topic) proxyStatusQuery {
	const readTime = 15 * time.Second
	began := time.Time{}
	var watcher proxies.Watcher
	return func(ctx context.Context, _ map[string]proxy) fleetSnapshot {
		period := time.Since(began) + time.Minute
		if began.IsZero() {
			began = time.Now()
			period = roster.DefaultRetention
		}
		ctx, cancel := failover.WithTimeout(ctx, readTime)
		defer cancel()
		return snapshotFromRoster(watcher.FromTopic(ctx, topic, period))
	}
}
