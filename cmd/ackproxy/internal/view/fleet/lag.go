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
)

const (
	// lagPatience is how many queries in a row must have a problem before it is reported. A new cluster needs some time for its coordinators.
	lagPatience = 3
)

// lagWatcher polls the brokers for the lag of all selected groups.
type lagWatcher struct {
	live.Lag
	selected groupFilter
	logged   *live.Live // may be nil

	// rotates means that only servedGroups are queried in every round, and the others take turns. A group enters servedGroups when it appears in the audit log, and stays there when it stops.
	takesTurns bool
	own        map[string]bool
	inTurn     []string
	others     otherGroups
	turnErr    error // from the latest query of rotatingGroups
}

// partitionsWithStartOffset reads the latest snapshot.
func (w *lagWatcher) partitions() (all []sharelag.Partition) {
	survey := w.Latest()
	if survey == nil {
		return nil
	}
	for _, g := range survey.Groups {
		all = append(all, g.Partitions...)
	}
	return slices.DeleteFunc(all, func(p sharelag.Partition) bool { return p.Start < 0 })
}

// brokerErrorNotes explains on the page why the latest snapshot is incomplete.
func (w *lagWatcher) notes() []live.Note {
	survey := w.Latest()
	if survey == nil || survey.Err == nil {
		return nil
	}
	return []live.Note{{Kind: "brokers_unreadable", Text: "The brokers returned incomplete information: " + survey.Err.Error()}}
}

// WatchLag asks the source cluster for the lag of its share groups, until ctx is cancelled. It also asks for groups
// without members, which no proxy sees, so that an autoscaler can start their first member.
func (p *Page) WatchLag(ctx context.Context, source *kgo.Client, warn source.Warn) {
	p.lag.logged = p.live
	p.lag.takesTurns = p.monitor != nil && p.groups.matches == nil
	failures := 0
	for ctx.Err() == nil {
		began := time.Now()
		var served []string
		if p.monitor != nil {
			served = p.monitor.groups()
		}
		reached, err := p.lag.refresh(ctx, source, served)
		pause := live.LagPause(0)
		if reached { // brokers that are down are not burdened, and should be missed only briefly
			pause = live.LagPause(time.Since(began))
		}
		if err == nil {
			failures = 0
		} else {
			failures++
		}
		if failures == lagPatience && ctx.Err() == nil {
			warn(fmt.Sprintf("some lag is unknown: %v (--bootstrap-server and --command-config set the brokers and the credentials; if the audit topic is on another cluster, use --source)", err))
		}
		nextRound := time.After(pause)
		p.lag.turnErr = p.lag.others.askNext(ctx, source, p.lag.inTurn)
		select {
		case <-nextRound:
		case <-ctx.Done():
		}
	}
}

// refresh replaces the latest snapshot. served has the sorted groups that the proxies serve, which come first if there are too many. reached is true if the brokers have responded to any request.
func (w *lagWatcher) refresh(ctx context.Context, source *kgo.Client, served []string) (reached bool, err error) {
	listed, listErr := sharelag.Groups(ctx, source)
	existing := len(listed)
	listed = slices.DeleteFunc(listed, w.selected.excludes)

	w.noteOwn(served, listed, listErr == nil)
	var preferred, others []string
	for _, group := range listed {
		if w.own[group] {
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
		selectErr = fmt.Errorf("--group matches none of their %d share groups", existing)
	case len(served) > 0 && !slices.ContainsFunc(served, func(group string) bool { return slices.Contains(listed, group) }):
		selectErr = fmt.Errorf("the cluster does not have the group %q, or does not allow Describe on it", served[0])
	}

	w.inTurn = nil
	if w.takesTurns && len(groups) > len(preferred)+othersPerRound {
		groups, w.inTurn = groups[:len(preferred)], groups[len(preferred):]
	}
	survey := w.Ask(ctx, source, groups)
	if listErr == nil && w.logged != nil {
		unlisted := func(group string) bool { return !slices.Contains(listed, group) }
		survey.AddEnds(ctx, source, w.logged.TopicsWithoutGroup(unlisted))
	}
	survey.Err = cmp.Or(listErr, survey.Err, w.turnErr, selectErr)
	w.KeepWithOlder(survey, w.others.of(w.inTurn))
	return listErr == nil || survey.HasDescribedGroups(), survey.Err
}

// noteOwn adds the served groups. After a complete listing, it forgets those that the cluster does not have.
func (w *lagWatcher) noteOwn(served, listed []string, complete bool) {
	if w.own == nil {
		w.own = map[string]bool{}
		w.others = otherGroups{}
	}
	for _, group := range served {
		w.own[group] = true
	}
	if complete {
		maps.DeleteFunc(w.own, func(group string, _ bool) bool { return !slices.Contains(listed, group) })
	}
}
