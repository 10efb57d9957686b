package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

const (
	lagInterval    = 5 * time.Second
	maxLagInterval = time.Minute
	lagTimeout     = 10 * time.Second
	maxLagGroups   = 1000
	// lagPatience is how many answers in a row must have a problem before it is reported. A new cluster needs some time
	// for its coordinators.
	lagPatience = 3
)

// lagSnapshot is one answer of the source cluster. It never changes.
type lagSnapshot struct {
	partitions []sharelag.Partition
	backlogs   map[partition]findings.Backlog // only those with a known lag
}

// lagWatcher has the latest answer. It keeps no older one, because a stale lag would mislead an autoscaler.
type lagWatcher struct {
	latest atomic.Pointer[lagSnapshot]
}

// partitions returns the latest answer. The caller must not change it.
func (w *lagWatcher) partitions() []sharelag.Partition {
	snapshot := w.latest.Load()
	if snapshot == nil {
		return nil
	}
	return snapshot.partitions
}

func (w *lagWatcher) backlog(group, topicID string, index int32) (findings.Backlog, bool) {
	snapshot := w.latest.Load()
	if snapshot == nil {
		return findings.Backlog{}, false
	}
	backlog, known := snapshot.backlogs[partition{group, topicID, index}]
	return backlog, known
}

// WatchLag asks the source cluster for the lag of its share groups, until ctx is cancelled. It also asks for groups
// without members, which no proxy sees, so that an autoscaler can start their first member.
func (p *Page) WatchLag(ctx context.Context, source *kgo.Client, warn source.Warn) {
	failures := 0
	for ctx.Err() == nil {
		began := time.Now()
		err := p.lag.refresh(ctx, source, p.monitor.groups())
		pause := lagInterval
		if err == nil {
			failures = 0
			// A cluster that needs long for its answer is asked less often.
			pause = min(max(pause, 10*time.Since(began)), maxLagInterval)
		} else {
			failures++
		}
		if failures == lagPatience && ctx.Err() == nil {
			warn(fmt.Sprintf("some lag is unknown: %v (--upstream and --source set the brokers and the login for it)", err))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// refresh replaces the answer. served has the sorted groups that the proxies serve, which come first if there are too
// many.
func (w *lagWatcher) refresh(ctx context.Context, source *kgo.Client, served []string) error {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	listed, listErr := sharelag.Groups(ctx, source)

	var preferred, others []string
	for _, group := range listed {
		_, isServed := slices.BinarySearch(served, group)
		if isServed {
			preferred = append(preferred, group)
		} else {
			others = append(others, group)
		}
	}
	groups := slices.Concat(preferred, others)
	var selectErr error
	switch {
	case len(groups) > maxLagGroups:
		selectErr = fmt.Errorf("only %d of %d share groups are asked", maxLagGroups, len(groups))
		groups = groups[:maxLagGroups]
	case len(preferred) == 0 && len(served) > 0:
		selectErr = fmt.Errorf("the cluster does not have the group %q, or does not allow Describe on it", served[0])
	}

	partitions, readErr := sharelag.Read(ctx, source, groups...)
	snapshot := &lagSnapshot{partitions: partitions, backlogs: map[partition]findings.Backlog{}}
	for _, p := range partitions {
		if p.Lag != nil {
			snapshot.backlogs[partition{p.Group, p.TopicID, p.Partition}] = findings.Backlog{StartOffset: p.Start, Lag: *p.Lag}
		}
	}
	w.latest.Store(snapshot)
	return cmp.Or(listErr, readErr, selectErr)
}
