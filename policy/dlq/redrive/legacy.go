package redrive

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// A legacy position was committed by a run that kept no history: an earlier release, or a user without the permission. It is the only evidence of what these runs replayed, so it is copied to the history before it expires.

// The metadata of other committed offsets is positionPrefix and the version.
const (
	positionPrefix  = "ackproxy-redrive/v"
	positionVersion = 2
)

// versionOf returns the version of a committed position. Legacy positions have version 1.
func versionOf(o kadm.OffsetResponse) (version int) {
	if _, err := fmt.Sscanf(o.Metadata, positionPrefix+"%d", &version); err != nil {
		return 1
	}
	return version
}

// legacyKey identifies a legacy position in the dead-letter topic.
type legacyKey struct {
	group     string
	partition int32
}

func (r *run) addLegacyPosition(e *history.Entry) {
	if e.Kind == history.Position && e.Topic == r.Topic && e.TopicID == r.catalog.ids[r.Topic] {
		key := legacyKey{e.Group, e.Partition}
		r.legacy[key] = max(r.legacy[key], e.Value)
	}
}

// adoptLegacyPositions saves the legacy positions in the topic, and advances spans to the position of the run's own group.
func (r *run) adoptLegacyPositions(ctx context.Context, positions positions) error {
	groups := []string{r.Group}
	derived := regexp.MustCompile(`^` + regexp.QuoteMeta(groupPrefix+r.Topic) + `(\.[0-9a-f]{12})?$`)
	for name := range r.listGroups(ctx) {
		if name != r.Group && derived.MatchString(name) && !r.historyDenied {
			groups = append(groups, name)
		}
	}
	var unsaved []*kgo.Record
	for _, group := range groups {
		committed, err := r.committedOffsets(ctx, group)
		if err != nil && !errors.Is(err, kerr.GroupAuthorizationFailed) {
			return err
		}
		for partition, o := range committed[r.Topic] {
			if versionOf(o) == 1 && o.At > r.legacy[legacyKey{group, partition}] {
				e := history.Entry{Kind: history.Position, Topic: r.Topic, TopicID: r.catalog.ids[r.Topic], Partition: partition, Group: group, Value: o.At}
				r.addLegacyPosition(&e)
				unsaved = append(unsaved, e.Record())
			}
		}
	}
	for at, s := range positions {
		s.start = max(s.start, r.legacy[legacyKey{r.Group, at.partition}])
		s.next = s.start
	}
	return r.saveEntries(ctx, unsaved)
}

// markLegacyReturns looks at the dead letters before legacy positions. The run's own group had the same flags, so it
// has handled what they select. Other groups may have filtered or skipped a record, so the target must show its copy.
func (r *run) markLegacyReturns(ctx context.Context) error {
	if len(r.legacy) == 0 {
		return nil
	}
	before, err := spans(ctx, r.client, r.Topic, nil)
	if err != nil {
		return err
	}
	ends := map[int32]int64{}
	for key, offset := range r.legacy {
		if r.scope == "" || key.group == r.Group {
			ends[key.partition] = max(ends[key.partition], offset)
		}
	}
	for at, s := range before {
		s.end = min(s.end, ends[at.partition])
	}
	since := map[string]time.Time{} // by target: when its first unverified record became a dead letter
	err = before.scan(ctx, r.client, func(rec *kgo.Record) error {
		l := r.catalog.read(rec, r.To)
		if l == nil || l.rank == 0 {
			return nil
		}
		switch _, s, _ := r.index.find(&l.source); {
		case s.flags&(selected|returned) != selected:
		case rec.Offset < r.legacy[legacyKey{r.Group, rec.Partition}] && r.Filter.selects(l, r.now) && !r.tooManyHops(l):
			r.index.mark(&l.source, returned)
		case r.scope == "" && l.ID != "" && r.targets[l.source.Target] != nil: // only these copies have a header that names the record
			r.catalog.names[l.TopicID.String()] = l.Topic
			if first, ok := since[l.source.Target]; !ok || l.Time.Before(first) {
				since[l.source.Target] = l.Time
			}
		}
		return nil
	}, r.Scanning)
	for target, first := range since {
		err = errors.Join(err, r.markCopies(ctx, target, first))
	}
	return err
}

// clockSkew is how far the clock of a redrive may have been behind that of a proxy.
const clockSkew = 5 * time.Minute

// markCopies marks the records whose copies are in the target.
func (r *run) markCopies(ctx context.Context, target string, since time.Time) error {
	all, err := spansSince(ctx, r.client, target, since.Add(-clockSkew))
	if err == nil {
		err = all.scan(ctx, r.client, func(rec *kgo.Record) error {
			if info, _, _ := infoOf(rec); info.ID != "" {
				id := info.TopicID.String()
				r.index.mark(&history.Entry{Topic: r.catalog.names[id], TopicID: id, Partition: info.Partition, Offset: info.Offset, Target: target}, returned)
			}
			return nil
		}, r.Scanning)
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		r.warn("an earlier redrive with other flags kept no history, so its records may be replayed again: allow Read on the topic " + target)
		return nil
	}
	return err
}
