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

// A legacy position was committed by a run that kept no history: an earlier release, or a user without the permission.
// It is the only evidence of what these runs replayed, so it is copied to the history before it expires.

// The metadata of other committed offsets is positionPrefix and the version.
const (
	positionPrefix  = "ackproxy-redrive/v"
	positionVersion = 2
)

// committedOffsetVersion returns the version of a committed position. Legacy positions have version 1.
func committedOffsetVersion(o kadm.OffsetResponse) (version int) {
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

func (r *redriver) addLegacyPosition(entry *history.Entry) {
	if entry.Kind == history.Position && entry.Topic == r.Topic && entry.TopicID == r.catalog.topicIDs[r.Topic] {
		key := legacyKey{group: entry.Group, partition: entry.Partition}
		r.legacyPositions[key] = max(r.legacyPositions[key], entry.Value)
	}
}

// adoptLegacyPositions saves the legacy positions in the topic, and advances spans to the position of the run's own
// group.
func (r *redriver) adoptLegacyPositions(ctx context.Context, spans partitionSpans) error {
	groups := []string{r.group}
	derived := regexp.MustCompile(`^` + regexp.QuoteMeta(groupPrefix+r.Topic) + `(\.[0-9a-f]{12})?$`)
	for name := range r.listGroups(ctx) {
		if name != r.group && derived.MatchString(name) && !r.historyDenied {
			groups = append(groups, name)
		}
	}

	var unsaved []*kgo.Record
	for _, group := range groups {
		committed, err := r.fetchCommittedOffsets(ctx, group)
		if err != nil && !errors.Is(err, kerr.GroupAuthorizationFailed) {
			return err
		}

		for partition, o := range committed[r.Topic] {
			if committedOffsetVersion(o) == 1 &&
				o.At > r.legacyPositions[legacyKey{group: group, partition: partition}] {
				entry := history.Entry{
					Kind:      history.Position,
					Topic:     r.Topic,
					TopicID:   r.catalog.topicIDs[r.Topic],
					Partition: partition,
					Group:     group,
					Value:     o.At,
				}
				r.addLegacyPosition(&entry)
				unsaved = append(unsaved, entry.Record())
			}
		}
	}

	for tp, s := range spans {
		s.start = max(s.start, r.legacyPositions[legacyKey{group: r.group, partition: tp.partition}])
		s.next = s.start
	}
	return r.saveHistoryEntries(ctx, unsaved)
}

// markLegacyReplays looks at the dead letters before legacy positions. The run's own group had the same flags, so it
// has handled what they select. Other groups may have filtered or skipped a record, so the target must show its copy.
func (r *redriver) markLegacyReplays(ctx context.Context) error {
	if len(r.legacyPositions) == 0 {
		return nil
	}

	before, err := listSpans(ctx, r.client, r.Topic, nil)
	if err != nil {
		return err
	}

	ends := map[int32]int64{}
	for key, offset := range r.legacyPositions {
		if r.scope == "" || key.group == r.group {
			ends[key.partition] = max(ends[key.partition], offset)
		}
	}

	for tp, s := range before {
		s.end = min(s.end, ends[tp.partition])
	}

	since := map[string]time.Time{} // by target: when its first unverified record became a dead letter
	err = before.forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		dead := r.catalog.parseDeadLetter(rec, r.To)
		if dead == nil || dead.payloadRank == 0 {
			return nil
		}

		switch _, state, _ := r.index.lookupState(&dead.source); {
		case state.flags&(flagSelected|flagReplayed) != flagSelected:
		case rec.Offset < r.legacyPositions[legacyKey{group: r.group, partition: rec.Partition}] &&
			r.Filter.matchesDeadLetter(dead, r.now) && !r.hasTooManyHops(dead):
			r.index.setFlagsIfPresent(&dead.source, flagReplayed)
		case r.scope == "" && dead.ID != "" && r.targets[dead.source.Target] != nil:
			// only these copies have a header that names the record
			r.catalog.topicNames[dead.TopicID.String()] = dead.Topic
			if first, ok := since[dead.source.Target]; !ok || dead.Time.Before(first) {
				since[dead.source.Target] = dead.Time
			}
		}

		return nil
	}, r.Scanning)

	for target, first := range since {
		err = errors.Join(err, r.markReplaysFoundInTarget(ctx, target, first))
	}
	return err
}

// maxRedriveClockSkew is how far the clock of a redrive may have been behind the clock of a proxy.
const maxRedriveClockSkew = 5 * time.Minute

// markReplaysFoundInTarget marks the records whose copies are in the target.
func (r *redriver) markReplaysFoundInTarget(ctx context.Context, target string, since time.Time) error {
	all, err := listSpansSince(ctx, r.client, target, since.Add(-maxRedriveClockSkew))
	if err == nil {
		err = all.forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
			if info, _, _ := parseDeadLetterHeaders(rec); info.ID != "" {
				id := info.TopicID.String()
				r.index.setFlagsIfPresent(&history.Entry{
					Topic:     r.catalog.topicNames[id],
					TopicID:   id,
					Partition: info.Partition,
					Offset:    info.Offset,
					Checksum:  checksumKeyAndValue(rec.Key, rec.Value),
					Target:    target,
				}, flagReplayed)
			}
			return nil
		}, r.Scanning)
	}

	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		r.warnOnce("an earlier redrive with other flags kept no history, so its records may be replayed again: allow Read on the topic " + target)
		return nil
	}
	return err
}
