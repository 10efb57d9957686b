package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

const (
	// lagFailuresBeforeWarning is how many queries in a row must have a problem before it is reported. A new cluster
	// needs some time for its coordinators.
	lagFailuresBeforeWarning = 3
)

// lagWatcher polls the brokers for the lag of all selected groups.
type lagWatcher struct {
	live.Lag
	selected  groupFilter
	auditView *live.Live // may be nil

	// rotates means that only servedGroups are queried in every round, and the others take turns. A group enters
	// servedGroups when it appears in the audit log, and stays there when it stops.
	rotates        bool
	servedGroups   map[string]bool
	rotatingGroups []string
	snapshots      rotatingSnapshots
	rotationErr    error // from the latest query of rotatingGroups
}

// partitionsWithStartOffset reads the latest snapshot.
func (w *lagWatcher) partitionsWithStartOffset() (all []sharelag.Partition) {
	snapshot := w.Latest()
	if snapshot == nil {
		return nil
	}
	for _, g := range snapshot.Groups {
		all = append(all, g.Partitions...)
	}
	return slices.DeleteFunc(all, func(p sharelag.Partition) bool { return p.Start < 0 })
}

// brokerErrorNotes explains on the page why the latest snapshot is incomplete.
func (w *lagWatcher) brokerErrorNotes() []live.Note {
	snapshot := w.Latest()
	if snapshot == nil || snapshot.Err == nil || w.brokersOutage() != nil {
		return nil
	}
	return []live.Note{
		{Kind: "brokers_unreadable", Text: "The brokers returned incomplete information: " + snapshot.Err.Error()},
	}
}

// WatchLag asks the source cluster for the lag of its share groups, until ctx is cancelled. It also asks for groups
// without members, which no proxy sees, so that an autoscaler can start their first member.
func (p *Page) WatchLag(ctx context.Context, source *kgo.Client, warn source.Warn) {
	p.lag.auditView = p.live
	p.lag.rotates = p.monitor != nil && p.groups.matches == nil
	failures := 0
	for ctx.Err() == nil {
		began := time.Now()
		var served []string
		if p.monitor != nil {
			served = p.monitor.servedGroups()
		}

		var reached bool
		var err error
		p.live.GuardLagQuery(&p.lag.Lag, func() { reached, err = p.lag.refreshSnapshot(ctx, source, served) })
		pause := live.LagPollInterval(0)
		if reached { // brokers that are down are not burdened, and should be missed only briefly
			pause = live.LagPollInterval(time.Since(began))
		}
		p.lag.EndRound(reached, time.Since(began), pause)
		if err == nil {
			failures = 0
		} else {
			failures++
		}

		if failures == lagFailuresBeforeWarning && ctx.Err() == nil {
			warn(fmt.Sprintf("some lag is unknown: %v (--bootstrap-server and --command-config set the brokers and the credentials; if the audit topic is on another cluster, use --source)", err))
		}

		nextRound := time.After(pause)
		p.live.GuardLagQuery(&p.lag.Lag, func() {
			p.lag.rotationErr = p.lag.snapshots.refreshOldest(ctx, source, p.lag.rotatingGroups, &p.lag.Markers)
		})
		select {
		case <-nextRound:
		case <-ctx.Done():
		}
	}
}

// refreshSnapshot replaces the latest snapshot. served has the sorted groups that the proxies serve, which come first
// if there are too many. reached is true if the brokers have responded to any request.
func (w *lagWatcher) refreshSnapshot(
	ctx context.Context,
	source *kgo.Client,
	served []string,
) (reached bool, err error) {
	listed, listErr := sharelag.Groups(ctx, source)
	existing := len(listed)
	listed = slices.DeleteFunc(listed, w.selected.excludesGroup)

	w.updateServedGroups(served, listed, listErr == nil)
	var preferred, others []string
	for _, group := range listed {
		if w.servedGroups[group] {
			preferred = append(preferred, group)
		} else {
			others = append(others, group)
		}
	}

	groups := slices.Concat(preferred, others)
	var selectErr error
	switch {
	case len(groups) > live.MaxLagGroups:
		selectErr = fmt.Errorf("only %d of %d share groups are asked", live.MaxLagGroups, len(groups))
		groups = groups[:live.MaxLagGroups]
	case existing > 0 && len(listed) == 0:
		selectErr = fmt.Errorf("--group matches none of their %s", english.Count(existing, "share group"))
	case len(served) > 0 && !slices.ContainsFunc(served, func(group string) bool {
		return slices.Contains(listed, group)
	}):
		selectErr = fmt.Errorf("the cluster does not have the group %q, or does not allow Describe on it", served[0])
	}

	w.rotatingGroups = nil
	if w.rotates && len(groups) > len(preferred)+rotatingGroupsPerRound {
		groups, w.rotatingGroups = groups[:len(preferred)], groups[len(preferred):]
	}

	snapshot := w.QueryBrokers(ctx, source, groups)
	if listErr == nil && w.auditView != nil {
		unlisted := func(group string) bool { return !slices.Contains(listed, group) }
		snapshot.AddEnds(ctx, source, w.auditView.TopicsWithoutGroup(unlisted))
	}

	snapshot.Err = cmp.Or(listErr, snapshot.Err, w.rotationErr, selectErr)
	w.StoreWithOlder(snapshot, w.snapshots.pruneAndSelect(w.rotatingGroups))
	return listErr == nil || snapshot.HasDescribedGroups(), snapshot.Err
}

// updateServedGroups adds the served groups. After a complete listing, it forgets those that the cluster does not have.
func (w *lagWatcher) updateServedGroups(served, listed []string, complete bool) {
	if w.servedGroups == nil {
		w.servedGroups = map[string]bool{}
		w.snapshots = rotatingSnapshots{}
	}
	for _, group := range served {
		w.servedGroups[group] = true
	}
	if complete {
		maps.DeleteFunc(w.servedGroups, func(group string, _ bool) bool { return !slices.Contains(listed, group) })
	}
}
