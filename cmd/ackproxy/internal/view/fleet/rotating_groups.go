package fleet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// rotatingGroupsPerRound is how many groups outside the audit log a round asks about. A shared cluster can have
// hundreds, and each costs the brokers a read of its state.
const rotatingGroupsPerRound = 8

// rotatingSnapshots has the latest snapshot of each group that is queried in turn.
type rotatingSnapshots map[string]*sharelag.Snapshot

// pruneAndSelect evicts old snapshots, and returns the snapshots of groups. Unlisted groups stay for a while, because
// one listing may have failed.
func (s rotatingSnapshots) pruneAndSelect(groups []string) map[string]*sharelag.Snapshot {
	const maxAge = 15 * time.Minute // longer than the turns of live.MaxLagGroups groups take
	maps.DeleteFunc(s, func(_ string, snapshot *sharelag.Snapshot) bool { return time.Since(snapshot.At) > maxAge })
	known := map[string]*sharelag.Snapshot{}
	for _, group := range groups {
		if s[group] != nil {
			known[group] = s[group]
		}
	}
	return known
}

// refreshOldest queries the groups whose lag is oldest.
func (s rotatingSnapshots) refreshOldest(
	ctx context.Context,
	source *kgo.Client,
	groups []string,
	markers *sharelag.MarkerCheck,
) error {
	queriedAt := func(group string) (at time.Time) {
		if s[group] != nil {
			return s[group].At
		}
		return at
	}

	groups = slices.SortedStableFunc(slices.Values(groups), func(a, b string) int {
		return queriedAt(a).Compare(queriedAt(b))
	})
	groups = groups[:min(len(groups), rotatingGroupsPerRound)]
	snapshot := sharelag.TakeSnapshot(ctx, source, groups...)
	markers.Check(ctx, source, snapshot)

	for _, group := range groups {
		latest := *snapshot
		if s[group] != nil {
			latest.Earlier = new(*s[group])
			latest.Earlier.Earlier = nil
		}
		s[group] = &latest
	}
	return snapshot.Err
}
