package fleet

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// othersPerRound is how many groups outside the audit log a round asks about. A shared cluster can have hundreds, and each costs the
// brokers a read of its state.
const othersPerRound = 8

// otherGroups has the latest survey of each group that is asked about in turn.
type otherGroups map[string]*sharelag.Survey

// keepOnly forgets all groups but these.
func (o otherGroups) keepOnly(groups []string) {
	maps.DeleteFunc(o, func(group string, _ *sharelag.Survey) bool { return !slices.Contains(groups, group) })
}

// askNext surveys the groups whose lag is oldest.
func (o otherGroups) askNext(ctx context.Context, source *kgo.Client, groups []string) {
	askedAt := func(group string) (at time.Time) {
		if o[group] != nil {
			return o[group].At
		}
		return at
	}
	groups = slices.SortedStableFunc(slices.Values(groups), func(a, b string) int { return askedAt(a).Compare(askedAt(b)) })
	groups = groups[:min(len(groups), othersPerRound)]
	survey := sharelag.Ask(ctx, source, groups...)
	for _, group := range groups {
		latest := *survey
		if o[group] != nil {
			latest.Earlier = new(*o[group])
			latest.Earlier.Earlier = nil
		}
		o[group] = &latest
	}
}
